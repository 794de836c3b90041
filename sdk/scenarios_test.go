//go:build check

package sdk

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// key is the key of all calls that name none. Each driver has its own policy, and so its own bucket, but the
// buckets are in one shard, so that one fault hits all drivers.
const key = "user:42"

// A scenario is a row of scenarios.json. TESTING.md describes the fields.
type scenario struct {
	mark
	Name          string
	Limit         json.RawMessage
	OrgLimit      json.RawMessage `json:"org_limit"`
	Plans         json.RawMessage
	Policy        map[string]any
	OrgPolicy     map[string]any `json:"org_policy"`
	Role          string
	Enforcement   string
	Endpoints     string
	TimeoutMS     int    `json:"timeout_ms"`
	OnUnavailable string `json:"on_unavailable"`
	Warns         []string
	Policies      map[string]map[string]any
	Actions       map[string]string
	Rows          []row
	Once          bool
	Steps         []step

	isBalanced bool
}

type step struct {
	mark
	Rows    string
	Do      string
	PauseMS int `json:"pause_ms"`

	Start, Call call
	Times       int
	KeyBytes    int  `json:"key_bytes"`
	WithReceipt bool `json:"with_receipt"`

	Want         map[string]int
	Code, Source string
	Remaining    *int
	Details      *details
	Left, Used   *int
	LeftSoon     *int  `json:"left_soon"`
	AtLeastMS    int   `json:"at_least_ms"`
	AtMostMS     int   `json:"at_most_ms"`
	AtMostTrips  int64 `json:"at_most_trips"`
	AtMostCalls  int64 `json:"at_most_calls"`
	AtMostConns  int64 `json:"at_most_connections"`
	Answered     int
	Until        *answer
}

func TestScenarios(t *testing.T) {
	var scenarios []scenario
	table := json.NewDecoder(strings.NewReader(testutil.ReadFile(t, "scenarios.json")))
	table.DisallowUnknownFields()
	testutil.Must(t, table.Decode(&scenarios))
	programs := driverPrograms(t)
	plain, secure := startCluster(t, 3, false), startCluster(t, 1, true)

	t.Run("takes use leases", func(t *testing.T) {
		t.Parallel()
		testLeases(t, plain, programs)
	})
	for _, s := range scenarios { // the range ends before the copies
		isRefused := s.Endpoints == "none" || slices.ContainsFunc(s.Steps, func(s step) bool { return s.Do == "refuse connections" })
		if !isRefused && !s.Once { // a balancer would accept those connections
			s.Name, s.isBalanced = s.Name+", behind one address", true
			scenarios = append(scenarios, s)
		}
	}
	for i, s := range scenarios {
		t.Run(s.Name, func(t *testing.T) {
			if !slices.ContainsFunc(s.Steps, func(s step) bool { return strings.HasSuffix(s.Do, "the leader") }) {
				t.Parallel()
			}
			r := &run{cluster: plain, name: fmt.Sprint("scenario", i), rows: s.Rows}
			if strings.HasPrefix(s.Endpoints, "tls") {
				r.cluster = secure
			}
			isLeftOut := func(p program) bool { return !s.includes(t, p.name) }
			r.prepare(t, s, slices.DeleteFunc(slices.Clone(programs), isLeftOut))
			for i, step := range s.Steps {
				r.step(t, fmt.Sprint("step ", i+1), step)
			}
			for _, d := range r.drivers {
				testutil.Must(t, d.input.Close())
			}
			for _, d := range r.drivers {
				d.wantCleanExit(t)
			}
		})
	}
}

// A run takes all drivers through a scenario, one step at a time.
type run struct {
	cluster   *cluster
	name      string // of the token, and the start of the policies' names
	token     string
	frozen    *process.Node // the leader that was frozen, if any
	drivers   []*driver
	rows      []row
	startedAt time.Time // of the latest step with "start"
}

func (r *run) prepare(t *testing.T, s scenario, programs []program) {
	c := r.cluster
	t.Cleanup(func() { c.heal(t) })
	if s.Limit == nil {
		s.Limit = json.RawMessage(`{"rate": 1, "per": "24h", "burst": 100}`) // refills nothing during a test
	}
	for _, p := range programs {
		policy := map[string]any{"limits": []any{s.Limit}, "enforcement": cmp.Or(s.Enforcement, "enforce")}
		if s.Plans != nil {
			policy["plans"] = s.Plans
		}
		maps.Copy(policy, s.Policy)
		c.must(t, "PUT", "/v1/policies/"+r.name+p.name, policy, nil)
		if s.OrgLimit != nil {
			org := map[string]any{"limits": []any{s.OrgLimit}}
			maps.Copy(org, s.OrgPolicy)
			c.must(t, "PUT", "/v1/policies/"+r.name+p.name+"-org", org, nil)
		}
		for name, fields := range s.Policies {
			path, policy := "/v1/policies/"+r.name+p.name+"-"+name, map[string]any{"limits": []any{s.Limit}}
			maps.Copy(policy, fields)
			c.must(t, "PUT", path, policy, nil)
			for name, action := range s.Actions {
				c.must(t, "PUT", path+"/overrides", api.Override{Key: tagged(name), Action: action}, nil)
			}
		}
	}
	var created struct{ Token string }
	c.must(t, "POST", "/v1/tokens", map[string]string{"name": r.name, "role": cmp.Or(s.Role, "take")}, &created)
	r.token = created.Token
	c.awaitTokenStatus(t, r.token, http.StatusOK) // a node that knows the token also knows the older policies
	urls := c.urlsFrom(c.leader(t, key))

	for _, p := range programs {
		// The default timeout is long, so that no scenario fails because the machine is slow.
		cfg := config{Token: r.token, TimeoutMS: cmp.Or(s.TimeoutMS, 30_000), warns: s.Warns}
		cfg.OnUnavailable = cmp.Or(s.OnUnavailable, "closed")
		cfg.Endpoints = urls
		var rel *relay
		switch s.Endpoints {
		case "", "tls without the CA":
		case "tls":
			cfg.CAFile = c.caFile
		case "relays":
			rel, cfg.Endpoints = startRelay(t, cfg.Endpoints)
		case "none":
			cfg.Endpoints = []string{"http://" + process.FreeAddr(), "http://" + process.FreeAddr()}
		default:
			t.Fatalf("unknown endpoints %q", s.Endpoints)
		}
		if s.isBalanced {
			cfg.Endpoints = []string{startBalancer(t, cfg.Endpoints)}
		}
		cfg.IsIndirect = s.isBalanced || rel != nil
		d := startDriver(t, p, cfg)
		d.policy, d.relay = r.name+p.name, rel
		r.drivers = append(r.drivers, d)
	}
}

// startBalancer returns one URL for several.
func startBalancer(t *testing.T, urls []string) string {
	testutil.NeedProgram(t, "haproxy")
	var scheme string
	targets := make([]string, len(urls))
	for i, url := range urls {
		scheme, targets[i], _ = strings.Cut(url, "://")
	}
	balancer, addr, err := process.StartBalancer(t.Context(), t.TempDir(), targets...)
	t.Cleanup(balancer.Kill)
	testutil.Must(t, err)
	return scheme + "://" + addr
}

func (r *run) step(t *testing.T, name string, s step) {
	if s.Do != "" {
		r.do(t, s.Do)
	}
	time.Sleep(time.Duration(s.PauseMS) * time.Millisecond)

	drivers := slices.DeleteFunc(slices.Clone(r.drivers), func(d *driver) bool { return !s.includes(t, d.name) })
	switch {
	case len(drivers) == 0:
	case s.Rows != "":
		r.checkRows(t, name, s.Rows)
	case s.Until != nil:
		s.repeat(t, name, drivers)
	case s.Answered > 0:
		r.awaitSome(t, name, s, drivers)
	default:
		r.callAndCheck(t, name, s, drivers)
	}
}

// awaitSome waits until each driver has answered some of the calls that it has started.
func (r *run) awaitSome(t *testing.T, name string, s step, drivers []*driver) {
	testutil.EventuallyOK(t, fmt.Sprintf("%s: %d answers", name, s.Answered), func() (err error) {
		for _, d := range drivers {
			n, took := d.countAnswers(d.started), time.Since(r.startedAt)
			if n < s.Answered {
				err = fmt.Errorf("%s has %d", d.name, n)
			} else if took < millis(s.AtLeastMS) {
				t.Fatalf("%s, %s: %d answers after only %v", d.name, name, n, took)
			}
		}
		return err
	})
}

func (r *run) callAndCheck(t *testing.T, name string, s step, drivers []*driver) {
	calls, start := map[*driver][]int{}, time.Now()
	for _, d := range drivers {
		switch {
		case s.Start != nil:
			r.startedAt = start
			d.started = append(d.started, d.send(t, s.Start, s)...)
		case s.Call != nil:
			calls[d] = d.send(t, s.Call, s)
		case s.Want != nil:
			calls[d], d.started = d.started, nil
		}
	}
	if s.AtLeastMS > 0 {
		testutil.Eventually(t, name+": a driver has all answers", func() bool {
			return slices.ContainsFunc(drivers, func(d *driver) bool { return d.answered(calls[d]) })
		})
		if took := time.Since(start); took < time.Duration(s.AtLeastMS)*time.Millisecond {
			t.Errorf("%s: a driver has all answers after only %v", name, took)
		}
	}
	if s.AtMostMS > 0 {
		for _, d := range drivers {
			d.await(t, calls[d])
			if took := time.Since(start); took > time.Duration(s.AtMostMS)*time.Millisecond {
				t.Errorf("%s, %s: the answers took %v", d.name, name, took)
			}
		}
	}
	for _, d := range drivers {
		what := d.name + ", " + name
		if answers := d.await(t, calls[d]); s.Want != nil {
			s.wantAnswers(t, what, answers)
		}
		if s.AtMostTrips > 0 {
			trips := d.relay.trips.count.Swap(0)
			t.Logf("%s: %d round trips", what, trips)
			testutil.Between(t, what+": the round trips", trips, 1, s.AtMostTrips)
		}
		if s.AtMostCalls > 0 {
			testutil.Between(t, what+": the calls", d.relay.calls.Load(), 1, s.AtMostCalls)
		}
		if s.AtMostConns > 0 {
			testutil.Between(t, what+": the new connections", d.relay.conns.Load(), 0, s.AtMostConns)
		}
		if s.Left != nil {
			testutil.Equal(t, what+": left in the bucket", r.left(t, d), *s.Left)
		}
		if s.LeftSoon != nil {
			testutil.Eventually(t, fmt.Sprintf("%s: %d are left", what, *s.LeftSoon), func() bool {
				return r.left(t, d) == *s.LeftSoon
			})
		}
		if s.Used != nil {
			var list api.UsageList
			r.cluster.must(t, "GET", "/v1/usage?window=all&policy="+d.policy, nil, &list)
			used := 0
			for _, row := range list.Usage {
				used += int(row.Used)
			}
			testutil.Equal(t, what+": the usage", used, *s.Used)
		}
	}
}

// repeat makes a step's call until each driver has given the answer that the step waits for.
func (s step) repeat(t *testing.T, name string, drivers []*driver) {
	for _, d := range drivers {
		testutil.Eventually(t, fmt.Sprintf("%s, %s: an answer is %+v", d.name, name, *s.Until), func() bool {
			a := d.await(t, d.send(t, s.Call, s))[0]
			return a.Result == s.Until.Result && a.Source == s.Until.Source
		})
	}
}

// left returns what a node says is left in the driver's bucket.
func (r *run) left(t *testing.T, d *driver) int {
	var bucket struct{ Remaining int }
	r.cluster.must(t, "POST", "/v1/peek", map[string]string{"policy": d.policy, "key": key}, &bucket)
	return bucket.Remaining
}

func (s step) wantAnswers(t *testing.T, what string, answers []answer) {
	results, distinct := map[string]int{}, map[answer]bool{}
	for _, a := range answers {
		results[a.Result]++
		a.ID, a.Receipt = 0, ""
		distinct[a] = true
	}
	if !maps.Equal(results, s.Want) {
		t.Errorf("%s: the results are %v, want %v", what, results, s.Want)
	}
	for a := range distinct {
		if s.Code != "" && a.Code != s.Code || s.Source != "" && a.Source != s.Source ||
			s.Remaining != nil && a.Remaining != *s.Remaining || s.Details != nil && a.details != *s.Details {
			t.Errorf("%s: unexpected code, source, remaining or details in %+v", what, a)
			return
		}
	}
}

func (r *run) do(t *testing.T, action string) {
	switch action {
	case "freeze the leader":
		r.frozen = r.cluster.leader(t, key)
		testutil.Must(t, r.frozen.Proc.Freeze())
	case "thaw the leader":
		testutil.Must(t, r.frozen.Proc.Signal(syscall.SIGCONT))
	case "kill the leader":
		leader := r.frozen
		if leader == nil {
			leader = r.cluster.leader(t, key)
		}
		leader.Proc.Kill()
		for _, d := range r.drivers {
			if d.answered(d.started) {
				t.Fatalf("%s had no call in flight when the leader was killed", d.name)
			}
		}
	case "kill all but the leader":
		leader := r.cluster.leader(t, key)
		for _, n := range r.cluster.nodes {
			if n != leader {
				n.Proc.Kill()
			}
		}
	case "restart the nodes":
		r.cluster.heal(t)
	case "revoke the token":
		r.cluster.must(t, "DELETE", "/v1/tokens/"+r.name, nil, nil)
		r.cluster.awaitTokenStatus(t, r.token, http.StatusUnauthorized)
	default:
		for _, d := range r.drivers {
			d.relay.do(t, action)
		}
	}
}
