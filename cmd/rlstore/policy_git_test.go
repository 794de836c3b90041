package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// policyRepo is a directory of policy files, and an in-memory store to apply them to.
type policyRepo struct {
	t      *testing.T
	dir    string
	store  *rltest.Store
	client *client.Client
	url    string

	// If set, it gets the requests that change something.
	onChange atomic.Pointer[http.HandlerFunc]

	listings atomic.Int64 // pages of overrides that were read
}

func newPolicyRepo(t *testing.T, stored string, files map[string]string) *policyRepo {
	r := &policyRepo{t: t, dir: t.TempDir(), store: rltest.New(t, stored)}
	r.client = r.store.Client()
	for name, text := range files {
		path := filepath.Join(r.dir, name)
		testutil.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		testutil.Must(t, os.WriteFile(path, []byte(text), 0o644))
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodGet && strings.HasSuffix(req.URL.Path, "/overrides") {
			r.listings.Add(1)
		}
		switch onChange := r.onChange.Load(); {
		case req.URL.Path == "/v1/cluster": // the store has no address of its own
			fmt.Fprintf(w, `{"node_id":"n1","format":{"active":%d}}`, header.Newest)
		case onChange != nil && req.Method != http.MethodGet && req.URL.Path != "/v1/explain":
			(*onChange)(w, req)
		default:
			r.store.ServeHTTP(w, req)
		}
	}))
	t.Cleanup(s.Close)
	r.url = s.URL
	return r
}

func (r *policyRepo) args(command string) []string {
	return append(strings.Fields("policy "+command), "-f", r.dir)
}

// mustRun runs a policy command on the directory, checks its exit code, and returns stdout and stderr.
func (r *policyRepo) mustRun(wantCode int, command string) string {
	r.t.Helper()
	a, stdout, stderr := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": r.url, "RLSTORE_TIMEOUT": "1m"})
	if code := a.Run(newRoot(a), r.args(command)); code != wantCode {
		r.t.Fatalf("%s: exit code %d, want %d:\n%s%s", command, code, wantCode, stdout, stderr)
	}
	return stdout.String() + stderr.String()
}

// state returns the cluster's policies and overrides, as "policy" or "policy key" with their contents.
func (r *policyRepo) state() map[string]string {
	state := map[string]string{}
	list, err := r.client.Policies(r.t.Context())
	testutil.Must(r.t, err)
	for _, p := range list.Policies {
		overrides, err := r.client.Overrides(r.t.Context(), p.Name)
		testutil.Must(r.t, err)
		addToState(state, p, overrides)
	}
	return state
}

// addToState gives a temporary layer an entry of its own.
func addToState(state map[string]string, p api.Policy, stacks []api.Override) {
	state[p.Name] = fmt.Sprint(p.Limits, p.Enforcement, p.BlockFor, p.TimeZone)
	for _, stack := range stacks {
		for o := &stack; o != nil; o = o.Then {
			key, text := p.Name+" "+stack.ID().String(), fmt.Sprint(o.Limits, o.Action, o.Reason)
			if o.ExpiresInMS > 0 {
				key += " temporary"
			}
			state[key] = text
		}
	}
}

func (r *policyRepo) mustDeny(policy string, id api.OverrideID, ttl time.Duration) {
	o := api.Override{Key: id.Key, Network: id.Network, Action: api.ActionDeny, TTL: api.Duration(ttl)}
	_, err := r.client.PutOverride(r.t.Context(), policy, o)
	testutil.Must(r.t, err)
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// randomPolicy chooses from few values, so that two policies often differ in only one place.
func randomPolicy(rng *rand.Rand, name string) string {
	const a, b = "{name: a, rate: 5, per: 1s}", "{name: b, rate: 9, per: 60m, warn_at: 50%}"
	limits := []string{a, a + ", " + b, b + ", " + a, a + ", {name: b, rate: 9, per: 1h, enforcement: shadow}"}
	doc := fmt.Sprintf("name: %s\nlimits: [%s]\n", name, pick(rng, limits...)) +
		pick(rng, "", "", "", "enforcement: shadow\n", "block_for: [1m, 1h]\n")
	if rng.IntN(3) == 0 {
		return doc
	}
	var overrides []string
	for _, id := range []string{`key: k`, `key: "k*"`, `key: "2001:db8::/64"`, `network: 10.0.0.0/8`,
		pick(rng, `network: "2001:DB8:0::/64"`, `network: "2001:db8::/64"`)} {
		if rng.IntN(2) == 0 {
			effect := pick(rng, "action: allow", "action: deny", "action: deny, reason: abuse",
				"limits: [{name: a, rate: 0}], reason: closed", "limits: [{name: a, rate: 7}]",
				"limits: [{name: a, rate: 7, per: 1m}]", "limits: [{name: a, burst: 7, enforcement: shadow}]")
			overrides = append(overrides, "{"+id+", "+effect+"}")
		}
	}
	return doc + "overrides: [" + strings.Join(overrides, ", ") + "]\n"
}

func TestDiffIsCleanAfterApply(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 30 {
		var stored []string
		files := map[string]string{}
		for i, name := range []string{"api", "shop", "shop/a", "shopping/a"} {
			doc := randomPolicy(rng, name)
			if rng.IntN(4) > 0 {
				stored = append(stored, doc)
			}
			if len(files) == 0 && i == 3 || rng.IntN(2) == 0 {
				path := fmt.Sprintf(pick(rng, "%d.yaml", "%d.YML", "a/b/%d.yaml"), i)
				files[path] = pick(rng, doc, randomPolicy(rng, name))
			}
		}
		r := newPolicyRepo(t, strings.Join(stored, "---\n"), files)
		for _, name := range slices.Sorted(maps.Keys(r.state())) {
			if !strings.Contains(name, " ") && rng.IntN(2) == 0 {
				r.mustDeny(name, pick(rng, api.OverrideID{Key: "k"}, api.OverrideID{Network: "10.0.0.0/8"}), time.Hour)
			}
		}
		prune := pick(rng, "", "--prune --all", "--prune --namespace shop")

		before := r.state()
		want := stateAfterApply(t, before, files, prune)
		differs := cli.ExitFailed
		if maps.Equal(before, want) {
			differs = cli.ExitOK
		}
		r.mustRun(differs, "diff -R "+prune)
		r.mustRun(cli.ExitOK, "apply -R --yes "+prune)
		if got := r.state(); !maps.Equal(got, want) {
			t.Fatalf("apply %s of %q to\n%q\ngave\n%q\nwant\n%q", prune, files, before, got, want)
		}
		r.mustRun(cli.ExitOK, "diff -R "+prune)
		again := r.mustRun(cli.ExitOK, "apply -R "+prune)
		testutil.Equal(t, "unchanged policies in "+again, strings.Count(again, " unchanged "), len(files))
	}
}

// stateAfterApply is a model of apply.
func stateAfterApply(t *testing.T, before, files map[string]string, prune string) map[string]string {
	docs, errs := policydoc.ParseAll([]byte(strings.Join(slices.Collect(maps.Values(files)), "---\n")))
	if errs != nil {
		t.Fatal(errs)
	}
	after := maps.Clone(before)
	maps.DeleteFunc(after, func(key, _ string) bool {
		name, _, _ := strings.Cut(key, " ")
		if i := slices.IndexFunc(docs, func(d policydoc.Doc) bool { return d.Policy.Name == name }); i >= 0 {
			return docs[i].HasOverrides && !strings.HasSuffix(key, "temporary")
		}
		return strings.HasSuffix(prune, "all") || strings.HasSuffix(prune, "shop") && name == "shop/a"
	})
	for _, d := range docs {
		addToState(after, d.Policy, d.Overrides)
	}
	return after
}

func policyWithRate(name string, rate int) string {
	return fmt.Sprintf("name: %s\nlimits: [{rate: %d, per: 1s}]\n", name, rate)
}

func TestApplyStatesEachOutcomeIfItStops(t *testing.T) {
	t.Parallel()
	for _, lostReply := range []bool{false, true} {
		r := newPolicyRepo(t, policyWithRate("a", 1)+"---\n"+policyWithRate("old", 1), map[string]string{
			"a.yaml": policyWithRate("a", 1),
			"b.yaml": policyWithRate("b", 1) + "overrides: [{key: k, action: deny}]",
			"c.yaml": policyWithRate("c", 1),
		})
		fail := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			switch {
			case req.Method != http.MethodPatch:
				r.store.ServeHTTP(w, req)
			case lostReply:
				r.onChange.Store(nil)
				r.store.ServeHTTP(httptest.NewRecorder(), req)
				panic(http.ErrAbortHandler)
			default:
				req.Header.Set("If-Match", "invalid")
				r.store.ServeHTTP(w, req)
			}
		})
		r.onChange.Store(&fail)
		code, outcome := cli.ExitFailed, "not applied"
		if lostReply {
			code, outcome = cli.ExitUnknown, "outcome unknown"
		}
		testutil.Contains(t, "output", r.mustRun(code, "apply --prune --all --yes"), "a  unchanged", "b  created",
			outcome+": change 1 override of policy b\nnot applied: create policy c\nnot applied: delete policy old\n",
			"stopped after applying 1 of 4 changes")
		state := r.state()
		testutil.Equal(t, "b has its override", state["b k"] != "", lostReply)
		testutil.Equal(t, "c is missing, and old is there", state["c"] == "" && state["old"] != "", true)

		r.onChange.Store(nil)
		r.mustRun(cli.ExitOK, "apply --prune --all --yes")
		r.mustRun(cli.ExitOK, "diff --prune --all")
	}
}

func TestApplySplitsManyOverrides(t *testing.T) {
	t.Parallel()
	var stored strings.Builder
	stored.WriteString(policyWithRate("api", 1) + "overrides:\n")
	for i := range policydoc.EditSize {
		fmt.Fprintf(&stored, "- {key: k%d, action: deny}\n", i)
	}
	r := newPolicyRepo(t, stored.String(),
		map[string]string{"api.yaml": policyWithRate("api", 1) + "overrides: [{key: new, action: deny}]"})
	testutil.Contains(t, "output", r.mustRun(cli.ExitOK, "apply"), "overrides: 1 created, 0 changed, 1000 removed")
	r.mustRun(cli.ExitOK, "diff")
}

func TestOversizedFilesAreRefusedWithoutReadingThem(t *testing.T) {
	t.Parallel()
	r := newPolicyRepo(t, "", map[string]string{"big.yaml": ""})
	testutil.Must(t, os.Truncate(filepath.Join(r.dir, "big.yaml"), 1<<36)) // sparse
	testutil.Contains(t, "output", r.mustRun(cli.ExitFailed, "lint"), "big.yaml: ", "maximum of 16 MiB")

	a, _, stderr := newTestApp(nil)
	a.Stdin = rand.NewChaCha8([32]byte{}) // never ends
	testutil.Equal(t, "exit code", a.Run(newRoot(a), strings.Fields("policy lint -")), cli.ExitFailed)
	testutil.Contains(t, "output", stderr.String(), "stdin: ", "maximum of 16 MiB")
}
