package backup

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/limiter/usage"
	"github.com/rlstore/rlstore/observe/activity"
	"github.com/rlstore/rlstore/observe/events"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/snapshot"
)

// The original cluster keeps running without callers while its backup is restored elsewhere. From then on, both must
// give the same answer to every request.
func TestARestoreChangesOnlyWhatTheTimeSinceExplains(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(10, 30) {
		t.Run(fmt.Sprint("round ", round), func(t *testing.T) { checkRestore(t, rand.New(rand.NewPCG(seed, round))) })
	}
}

func checkRestore(t *testing.T, rng *rand.Rand) {
	w := &world{t: t, Rand: rng, now: time.Date(2026, 3, 30, 0, 0, 0, 0, time.UTC)}
	w.scale = pick(w, 10*time.Second, time.Minute, time.Hour, 24*time.Hour)
	// Which group of a sliding window gets a refund depends on the phase of cluster time, which is arbitrary. So what
	// follows the restore can only be compared if the clusters have the same phase, or no sliding windows.
	samePhase := w.IntN(2) == 0
	w.sliding = samePhase || w.IntN(2) == 0
	var other *cluster
	if samePhase {
		other = w.start("other")
	}
	original := w.start("original")
	w.clusters = []*cluster{original}
	for _, name := range policies {
		w.send("PUT /v1/policies/"+name, w.anyPolicy())
	}
	w.use(120)
	file := original.save()
	w.pass(pick(w, w.anyDuration(), w.anyDuration()/16))

	// The other cluster has a history of its own.
	if other == nil {
		other = w.start("other")
	}
	made := w.made
	w.clusters, w.made, w.idle = []*cluster{other}, nil, original
	for _, name := range policies {
		w.send("PUT /v1/policies/"+name, w.anyPolicy())
	}
	w.use(w.IntN(30))
	for _, token := range other.CatalogView().Tokens(0) {
		w.send("DELETE /v1/tokens/"+token.Name, "")
	}
	for range 1 + w.IntN(2) {
		// What expires during the upload does so at its end, which is later than in the original.
		other.restore(file, func() { w.pass(min(w.anyDuration(), time.Minute, w.untilExpiry()-1)) })
	}

	w.clusters, w.made, w.idle = []*cluster{original, other}, made, nil
	w.look()
	for i := 0; i < 2 && (samePhase || !w.sliding); i++ {
		w.use(25)
		w.look()
	}
}

var (
	policies = []string{"a", "b", "c"}
	keys     = []string{"k1", "k2", "vip:1", "10.0.0.1"}
)

// world sends the same random requests to its clusters, and compares their answers. Time is virtual.
type world struct {
	*rand.Rand
	t        *testing.T
	now      time.Time
	scale    time.Duration // of periods, lifetimes and pauses
	sliding  bool          // there may be sliding windows
	clusters []*cluster
	idle     *cluster // gets no requests, but its time passes; may be nil
	made     []request
	holdsEnd []time.Time
}

// request is one that an earlier answer has made possible, such as the commit of a reservation.
type request struct{ route, body string }

func pick[T any](w *world, of ...T) T { return of[w.IntN(len(of))] }

func (w *world) anyDuration() time.Duration {
	return time.Second + (time.Duration(w.Int64N(int64(2*w.scale))) >> (2 * w.IntN(4))).Truncate(time.Millisecond)
}

// running returns the clusters whose time passes.
func (w *world) running() []*cluster {
	return slices.DeleteFunc(append(slices.Clone(w.clusters), w.idle), func(c *cluster) bool { return c == nil })
}

// untilExpiry returns the time until an override, a token or a hold may expire.
func (w *world) untilExpiry() time.Duration {
	left := uint64(math.MaxInt64)
	for _, c := range w.running() {
		left = min(left, c.CatalogView().NextExpiry()-c.CatalogTime())
	}
	for _, at := range w.holdsEnd {
		if at.After(w.now) {
			left = min(left, uint64(at.Sub(w.now)))
		}
	}
	return time.Duration(left)
}

// pass lets time pass. It stops wherever a leader would write an entry because something expires.
func (w *world) pass(d time.Duration) {
	for d > 0 {
		step := min(d, w.untilExpiry())
		w.now, d = w.now.Add(step), d-step
		for _, c := range w.running() {
			c.Tick()
		}
	}
}

// anyLimits names each limit after its kind. What a change of the kind carries over can depend on when the key's bucket
// was swept.
func (w *world) anyLimits() string {
	rate := 5 + w.IntN(30)
	limits := []string{
		fmt.Sprintf(`{"name": "bucket", "rate": %d, "per": "%s", "burst": %d}`, 1+w.IntN(rate), w.scale, rate),
		fmt.Sprintf(`{"name": "fixed", "algorithm": "fixed_window", "rate": %d, "per": "%s"}`, rate+1, w.scale),
		fmt.Sprintf(`{"name": "kept", "algorithm": "fixed_window", "rate": %d, "per": "%s", "keep": %d}`,
			rate+2, max(w.scale, time.Minute), 1+w.IntN(2)),
	}
	if w.sliding {
		limits = append(limits, fmt.Sprintf(`{"name": "sliding", "algorithm": "sliding_window", "rate": %d, "per": "%s"}`,
			rate+3, w.scale))
	}
	w.Shuffle(len(limits), func(i, j int) { limits[i], limits[j] = limits[j], limits[i] })
	return `"limits": [` + strings.Join(limits[:1+w.IntN(3)], ",") +
		pick(w, "", "", "", `,{"name": "permits", "algorithm": "concurrency", "max": 3}`) + "]"
}

func (w *world) anyPolicy() string {
	return "{" + w.anyLimits() + pick(w, "", "", "", `, "pool": [{"name": "pool", "rate": 60, "per": "`+w.scale.String()+`"}]`) +
		pick(w, "", fmt.Sprintf(`, "block_for": ["%s", "%s"]`, w.scale/2, 2*w.scale)) + "}"
}

var madeID = regexp.MustCompile(`"(reservation_id|permit_id|receipt)": ?"([^"]+)"`)

// use sends random requests.
func (w *world) use(requests int) {
	for range requests {
		w.pass(pick(w, 0, 0, w.anyDuration()/32))
		name, ttl := pick(w, policies...), w.anyDuration()
		target := fmt.Sprintf(`"policy": %q, "key": %q`, name, pick(w, keys...))
		cost := fmt.Sprintf(`%s, "cost": %d`, target, 1+w.IntN(5))
		hold := func(route, body string) string {
			ttl = min(ttl, time.Hour)
			w.holdsEnd = append(w.holdsEnd, w.now.Add(ttl))
			return w.send(route, fmt.Sprintf(`{%s, "ttl": "%s"}`, body, ttl))
		}
		var answer string
		switch n := w.IntN(40); {
		case n < 1:
			w.send("PUT /v1/policies/"+name, w.anyPolicy())
		case n < 2:
			w.send("POST /v1/tokens", fmt.Sprintf(`{"name": "t%d", "role": "take", "ttl": "%s"}`, w.IntN(5), ttl))
		case n < 3:
			w.send(pick(w, "POST /v1/reset", "POST /v1/unblock"), "{"+target+"}")
		case n < 7:
			w.send("PUT /v1/policies/"+name+"/overrides", fmt.Sprintf(`{%s, %s%s}`,
				pick(w, `"key": "k1"`, `"key": "k2"`, `"key": "vip:*"`, `"network": "10.0.0.0/8"`),
				pick(w, `"action": "allow"`, `"action": "deny"`, w.anyLimits(), w.anyLimits(), w.anyLimits()),
				pick(w, "", `, "ttl": "`+ttl.String()+`"`, `, "ttl": "`+ttl.String()+`"`)))
		case n < 14:
			answer = hold("POST /v1/reservations", cost+pick(w, "", `, "on_expiry": "cancel"`))
		case n < 17:
			answer = hold("POST /v1/permits", target)
		case n < 22 && len(w.made) > 0:
			r := pick(w, w.made...)
			w.send(r.route, r.body)
		default:
			answer = w.send("POST /v1/take", "{"+cost+"}")
		}
		if m := madeID.FindStringSubmatch(answer); m != nil && len(w.clusters) == 1 { // each cluster draws its own ids
			w.made = append(w.made, map[string]request{
				"reservation_id": pick(w, request{"POST /v1/reservations/" + m[2] + "/cancel", ""},
					request{"POST /v1/reservations/" + m[2] + "/commit", fmt.Sprintf(`{"cost": %d}`, w.IntN(10))}),
				"permit_id": {"POST /v1/permits/" + m[2] + "/release", ""},
				"receipt":   {"POST /v1/refund", fmt.Sprintf(`{%s, "receipt": %q}`, cost, m[2])},
			}[m[1]])
		}
	}
}

// look sends the requests that change nothing.
func (w *world) look() {
	w.send("GET /v1/policies", "")
	w.send("GET /v1/tokens", "")
	for _, name := range policies {
		w.send("GET /v1/policies/"+name+"/overrides", "")
		for _, window := range []string{"current", "previous"} {
			w.send("GET /v1/usage?policy="+name+"&window="+window, "")
		}
		for _, key := range keys {
			w.send("POST /v1/peek", fmt.Sprintf(`{"policy": %q, "key": %q}`, name, key))
		}
	}
}

// ownToACluster matches what two clusters never have in common: revisions, places in the log, and random ids.
var ownToACluster = regexp.MustCompile(`"(\w*revision|commit|reservation_id|permit_id|receipt|request_id|token)": ?(\{[^}]*\}|"[^"]*"|\d+)`)

// send returns the answer of the first cluster.
func (w *world) send(route, body string) (first string) {
	w.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	for _, c := range w.clusters {
		r := httptest.NewRequest(method, path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		out := httptest.NewRecorder()
		c.handler.ServeHTTP(out, r)
		answer := fmt.Sprint(out.Code, " ", out.Body)
		if first = cmp.Or(first, answer); answer == first || w.t.Failed() {
			continue
		}
		if got, want := ownToACluster.ReplaceAllString(answer, ""), ownToACluster.ReplaceAllString(first, ""); got != want {
			w.t.Errorf("%s %s: the restored cluster answers\n%s\nand the original\n%s", route, body, got, want)
		}
	}
	return first
}

// cluster has the real state machines and HTTP API, without Raft.
type cluster struct {
	*memnode.Node
	w       *world
	shards  []*fsm.Machine
	handler http.Handler
}

// start returns a cluster with any number of shards.
func (w *world) start(id string) *cluster {
	now := func() time.Time { return w.now }
	n, err := memnode.New(memnode.Config{ClusterID: id, Shards: 1 + w.Uint32N(4), Now: now})
	testutil.Must(w.t, err)
	recorder := activity.NewRecorder(activity.Config{LimitSet: n.LimitSet})
	l := limiter.New(limiter.Config{
		Catalog: n, Shards: n, Recorder: recorder, TimeOfDay: func() int64 { return w.now.UnixNano() },
	})
	w.t.Cleanup(l.Close)
	c := &cluster{Node: n, w: w, handler: httpapi.New(httpapi.Config{
		Limiter: l, Catalog: n, Now: now, Cluster: n.Cluster, Guard: guard.New(n, nil),
		Activity: &activity.Cluster{NodeID: memnode.ID, Recorder: recorder}, Usage: usage.NewReporter(n, l.CollectSpent),
		Events: events.NewFeed(), Metrics: prometheus.NewRegistry(),
	})}
	c.shards = n.Machines()
	return c
}

func (c *cluster) save() []byte {
	var file bytes.Buffer
	out := snapshot.NewBackupWriter(&file, c.w.now.UnixNano())
	for i, shard := range c.shards {
		capture := shard.Capture().ForBackup()
		testutil.Must(c.w.t, out.Add(uint32(i+1), capture))
		capture.Release()
	}
	testutil.Must(c.w.t, out.Add(group.CatalogID, c.Catalog().Capture().ForBackupWithTokens(c.CatalogTime())))
	testutil.Must(c.w.t, out.Close())
	return file.Bytes()
}

// restore does the work of [Service.Restore] and of the shards' leaders. upload stands for the time that the chunks need.
func (c *cluster) restore(file []byte, upload func()) {
	t := c.w.t
	saved, err := check(bytes.NewReader(file), c.CatalogView().ClusterID)
	testutil.Must(t, err)
	routes, err := c.CatalogView().SlotMap.Table()
	testutil.Must(t, err)
	begun, err := c.Change(catalogfsm.Command{BeginRestore: &catalogfsm.BeginRestore{}})
	testutil.Must(t, err)
	id, next := begun.Revision, map[uint32]int{}
	send := func(to uint32, data []byte) (err error) {
		if next[to]++; to != group.CatalogID {
			return c.ApplyToShard(to, fsm.EncodeRestoreChunk(c.CatalogTime(), id, next[to]-1, data))
		}
		_, err = c.Change(catalogfsm.Command{AddRestoreChunk: &catalogfsm.AddRestoreChunk{ID: id, Number: next[to] - 1, Data: data}})
		return err
	}
	for i := range c.shards {
		testutil.Must(t, send(uint32(i+1), nil))
	}
	readings := 0
	now := func() int64 {
		if readings++; readings == 2 {
			upload()
		}
		return c.w.now.UnixNano()
	}
	testutil.Must(t, saved.split(bytes.NewReader(file), routes, now, send))
	for i := range c.shards { // first, so that the catalog's change switches the new buckets
		testutil.Must(t, c.ApplyToShard(uint32(i+1), fsm.EncodeRestoreEnd(c.CatalogTime(), id, true)))
	}
	_, err = c.Change(catalogfsm.Command{FinishRestore: &catalogfsm.FinishRestore{
		ID: id, Replace: true, Tokens: &catalogfsm.RestoreTokens{}, Note: catalogfsm.Note{At: c.w.now.Format(time.RFC3339)},
	}})
	testutil.Must(t, err)
	c.Tick()
}
