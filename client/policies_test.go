package client_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
)

func TestPoliciesCanBeCreatedEditedAndDeleted(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	ctx := longDeadline(t)
	limits := []api.Limit{{Name: "burst", Algorithm: "token_bucket", Rate: 5, Per: api.Duration(time.Second), Burst: 5}}

	const created, edited = apiRevision + 1, apiRevision + 2
	p, err := c.PutPolicy(ctx, api.Policy{Name: "team/web", Limits: limits})
	if err != nil || p.Revision != created {
		t.Fatalf("got %+v, %v; want revision %d", p, err, created)
	}
	if p, err = c.Policy(ctx, "team/web"); err != nil || p.Limits[0] != limits[0] {
		t.Errorf("got %+v, %v; want the limits %+v", p, err, limits)
	}
	if _, err = c.PutPolicy(ctx, p, client.IfMatch(created-1)); !errors.Is(err, client.ErrRevisionConflict) {
		t.Errorf("got %v, want ErrRevisionConflict", err)
	}
	p.Limits[0].Rate++
	if p, err = c.PutPolicy(ctx, p, client.IfMatch(created)); err != nil || p.Revision != edited {
		t.Errorf("got %+v, %v; want revision %d", p, err, edited)
	}
	list, err := c.Policies(ctx)
	if err != nil || len(list.Policies) != 2 || list.Revision != edited {
		t.Errorf("got %+v, %v; want 2 policies at revision %d", list, err, edited)
	}
	var problem *api.Problem
	_, err = c.PutPolicyYAML(ctx, "x", []byte("name: x"))
	if !errors.Is(err, client.ErrInvalidPolicy) || !errors.As(err, &problem) || len(problem.Errors) != 1 {
		t.Errorf("got %v, want ErrInvalidPolicy with one mistake", err)
	}
	if err = c.DeletePolicy(ctx, "team/web", client.IfMatch(created)); !errors.Is(err, client.ErrRevisionConflict) {
		t.Errorf("got %v, want ErrRevisionConflict", err)
	}
	if err = c.DeletePolicy(ctx, "team/web"); err != nil {
		t.Error(err)
	}
	if _, err = c.Policy(ctx, "team/web"); !errors.Is(err, client.ErrUnknownPolicy) {
		t.Errorf("got %v, want ErrUnknownPolicy", err)
	}
}

func TestInvalidPolicyNamesAreRejected(t *testing.T) {
	c := rltest.New(t, "").Client()
	for _, name := range []string{"", "/", "a/", "../cluster", "a/b/c", "a/overrides", "a/revisions", "a/revert"} {
		_, get := c.Policy(t.Context(), name)
		_, list := c.Overrides(t.Context(), name)
		_, put := c.PutOverride(t.Context(), name, api.Override{Key: "k"})
		_, revisions := c.Revisions(t.Context(), name)
		_, revert := c.Revert(t.Context(), name, 1)
		for i, err := range []error{get, list, put, c.DeleteOverride(t.Context(), name, "k"), revisions, revert} {
			if !errors.Is(err, client.ErrInvalidRequest) {
				t.Errorf("%q, call %d: got %v, want ErrInvalidRequest", name, i, err)
			}
		}
	}
}

// A node that was removed still knows the others.
func TestRemovedEndpointLeadsToOtherNodes(t *testing.T) {
	f := newFake(t, 1, 1)
	removed := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/cluster" {
			f.serveCluster(0, w)
			return
		}
		writeProblem(w, api.NewProblem(api.Draining, "this node was removed"))
	}))
	defer removed.Close()
	c := newClient(t, []string{removed.URL})
	if list, err := c.Policies(longDeadline(t)); err != nil || len(list.Policies) == 0 {
		t.Errorf("got %+v, %v; want the policies", list, err)
	}
}

// If the first attempt of an edit may have been applied, it may be the reason why the next one fails.
// Then the outcome is unknown.
func TestRetriedEditReportsAmbiguousErrorsAsUnknown(t *testing.T) {
	var script atomic.Pointer[[]api.Code] // answers to come; then 200
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest := *script.Load()
		if len(rest) == 0 || r.Method == http.MethodGet {
			w.Write([]byte(`{"name":"p","revision":9}`))
			return
		}
		next := rest[1:]
		script.Store(&next)
		writeProblem(w, api.NewProblem(rest[0], "scripted"))
	}))
	defer s.Close()
	c := newClient(t, []string{s.URL})
	put := func(ctx context.Context) error {
		_, err := c.PutPolicy(ctx, api.Policy{Name: "p"}, client.IfMatch(8))
		return err
	}
	del := func(ctx context.Context) error { return c.DeletePolicy(ctx, "p") }
	for _, tc := range []struct {
		answers []api.Code
		call    func(context.Context) error
		want    error
	}{
		{nil, put, nil},
		{[]api.Code{api.NoLeader, api.Overloaded}, put, nil},
		{[]api.Code{api.OutcomeUnknown}, put, nil},
		{[]api.Code{api.RevisionConflict}, put, client.ErrRevisionConflict},
		{[]api.Code{api.NoLeader, api.RevisionConflict}, put, client.ErrRevisionConflict},
		{[]api.Code{api.OutcomeUnknown, api.RevisionConflict}, put, client.ErrOutcomeUnknown},
		{[]api.Code{api.OutcomeUnknown, api.InvalidPolicy}, put, client.ErrInvalidPolicy},
		{[]api.Code{api.UnknownPolicy}, del, client.ErrUnknownPolicy},
		{[]api.Code{api.OutcomeUnknown, api.UnknownPolicy}, del, client.ErrOutcomeUnknown},
	} {
		script.Store(&tc.answers)
		if err := tc.call(longDeadline(t)); !errors.Is(err, tc.want) || tc.want == nil && err != nil {
			t.Errorf("%v: %v, want %v", tc.answers, err, tc.want)
		}
	}
}

// A frozen node may apply edits long after the client has sent them to another node. They must not undo
// later edits.
func TestLateEditIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 2, 1)
		awake := f.local["n1"]
		var mu sync.Mutex // guards late
		var late []*http.Request
		f.local["n1"] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				awake.ServeHTTP(w, r)
				return
			}
			body, err := io.ReadAll(r.Body)
			if err != nil {
				t.Error(err)
			}
			kept := r.Clone(context.Background())
			kept.Body = io.NopCloser(bytes.NewReader(body))
			mu.Lock()
			late = append(late, kept)
			mu.Unlock()
			<-r.Context().Done()
		})
		c := f.client(t, client.WithTimeout(time.Minute))
		put := func(rate int64) {
			t.Helper()
			p := api.Policy{Name: "team/web", Limits: []api.Limit{{Name: "l", Rate: rate, Per: api.Duration(time.Second), Burst: 5}}}
			if _, err := c.PutPolicy(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}
		for range 4 {
			// Each request starts with the next node, and an edit needs two requests. This third
			// one makes edits start with the frozen node in every other round.
			if _, err := c.Policies(t.Context()); err != nil {
				t.Fatal(err)
			}
			put(1)
			put(2)
			if err := c.DeletePolicy(t.Context(), "team/web"); err != nil {
				t.Fatal(err)
			}
			put(3)
			time.Sleep(time.Minute) // until the client tries the frozen node again
		}
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if len(late) < 2 {
			t.Fatalf("%d edits wait for the frozen node, want at least 2", len(late))
		}
		revision := func() uint64 {
			p, err := c.Policy(t.Context(), "team/web")
			if err != nil {
				t.Fatal(err)
			}
			return p.Revision
		}
		before := revision()
		for _, r := range late {
			awake.ServeHTTP(httptest.NewRecorder(), r)
		}
		if after := revision(); after != before {
			t.Errorf("%d late edits changed the revision from %d to %d", len(late), before, after)
		}
	})
}

// The client tells nodes its timeout, so that a node without a leader answers in time. Then the
// client knows that the edit was not applied.
func TestEditWithoutLeaderIsNotApplied(t *testing.T) {
	for _, timeout := range []time.Duration{200 * time.Millisecond, time.Second, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			searching := roundTripper(func(r *http.Request) (*http.Response, error) {
				attempts++
				waits, err := time.ParseDuration(r.Header.Get(api.HeaderTimeout))
				if err != nil || waits > timeout {
					t.Errorf("the node is told %v, %v; want a timeout of at most %v", waits, err, timeout)
				}
				select {
				case <-time.After(waits * 3 / 4):
				case <-r.Context().Done():
					return nil, r.Context().Err()
				}
				w := httptest.NewRecorder()
				writeProblem(w, api.NewProblem(api.NoLeader, "the catalog has no leader"))
				resp := w.Result()
				resp.Request = r
				return resp, nil
			})
			c := newClient(t, []string{"http://n1"}, withTransport(searching), client.WithTimeout(timeout))
			_, err := c.PutPolicy(t.Context(), api.Policy{Name: "p"}, client.IfMatch(1))
			if !errors.Is(err, client.ErrUnavailable) ||
				errors.Is(err, client.ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("within %v: got %v, want ErrUnavailable and DeadlineExceeded, not ErrOutcomeUnknown", timeout, err)
			}
			if timeout == 5*time.Second && attempts < 3 {
				t.Errorf("%d attempts within %v, want at least 3", attempts, timeout)
			}
		})
	}
}

func TestEditStaysUnknownIfItsSecondRoundFindsNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		codes := []api.Code{api.OutcomeUnknown, api.RevisionConflict, api.NoLeader}
		puts := 0
		node := roundTripper(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			if r.Method == http.MethodGet {
				w.WriteString(`{"revision":1}`)
			} else {
				writeProblem(w, api.NewProblem(codes[min(puts, len(codes)-1)], "failed"))
				puts++
			}
			return w.Result(), nil
		})
		c := newClient(t, []string{"http://n1"}, withTransport(node))
		if _, err := c.PutPolicy(t.Context(), api.Policy{Name: "p"}); !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("got %v, but the first attempt may have been applied", err)
		}
	})
}
