package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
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

func TestIfMatchZeroMatchesNoPolicy(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	for _, name := range []string{"api", "new"} {
		_, err := c.PutPolicyYAML(t.Context(), name, []byte("limits: [{rate: 1, per: 1h}]"), client.IfMatch(0))
		wantError(t, name, err, client.ErrRevisionConflict)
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

// If the first attempt of an edit may have been applied, it may be the reason why the next one fails.
// Then the outcome is unknown.
func TestRetriedEditReportsAmbiguousErrorsAsUnknown(t *testing.T) {
	put := func(opts ...client.PolicyOption) func(*client.Client) error {
		return func(c *client.Client) error {
			_, err := c.PutPolicy(context.Background(), api.Policy{Name: "p"}, opts...)
			return err
		}
	}
	putIf := put(client.IfMatch(8))
	del := func(c *client.Client) error { return c.DeletePolicy(context.Background(), "p") }
	const success = api.Code("")
	for _, tc := range []struct {
		answers []api.Code // to the attempts; the last one repeats
		call    func(*client.Client) error
		want    error
	}{
		{[]api.Code{api.NoLeader, api.Overloaded, success}, putIf, nil},
		{[]api.Code{api.OutcomeUnknown, success}, putIf, nil},
		{[]api.Code{api.NoLeader, api.RevisionConflict}, putIf, client.ErrRevisionConflict},
		{[]api.Code{api.OutcomeUnknown, api.RevisionConflict}, putIf, client.ErrOutcomeUnknown},
		{[]api.Code{api.OutcomeUnknown, api.InvalidPolicy}, putIf, client.ErrInvalidPolicy},
		{[]api.Code{api.OutcomeUnknown, api.RevisionConflict, api.NoLeader}, put(), client.ErrOutcomeUnknown},
		{[]api.Code{api.UnknownPolicy}, del, client.ErrUnknownPolicy},
		{[]api.Code{api.OutcomeUnknown, api.UnknownPolicy}, del, client.ErrOutcomeUnknown},
	} {
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			err := tc.call(scriptedClient(t, func(r *http.Request) any {
				code := tc.answers[min(attempts, len(tc.answers)-1)]
				if r.Method == http.MethodGet || code == success {
					return api.Policy{Revision: 9}
				}
				attempts++
				return api.NewProblem(code, "scripted")
			}))
			if !errors.Is(err, tc.want) {
				t.Errorf("%v: got %v, want %v", tc.answers, err, tc.want)
			}
		})
	}
}

// A frozen node may apply edits long after the client has sent them to another node. They must not undo
// later edits.
func TestLateEditIsIgnored(t *testing.T) {
	withStore(t, "", func(t *testing.T, store *rltest.Store) {
		var late []*http.Request
		freeze := false
		c := newClient(t, []string{"n0"}, withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.Method != http.MethodGet {
				if freeze = !freeze; freeze { // the first attempt of each edit
					late = append(late, r.WithContext(t.Context()))
					return nil, io.ErrUnexpectedEOF
				}
			}
			return store.RoundTrip(r)
		})))
		put := func(rate int64) api.Policy {
			limits := []api.Limit{{Rate: rate, Per: api.Duration(time.Second)}}
			p, err := c.PutPolicy(t.Context(), api.Policy{Name: "p", Limits: limits})
			testutil.Must(t, err)
			return p
		}
		put(1)
		put(2)
		testutil.Must(t, c.DeletePolicy(t.Context(), "p"))
		last := put(3)
		testutil.Equal(t, "late edits", len(late), 4)
		for _, r := range late {
			store.ServeHTTP(httptest.NewRecorder(), r)
		}
		p, err := c.Policy(t.Context(), "p")
		testutil.Must(t, err)
		testutil.Equal(t, "revision", p.Revision, last.Revision)
	})
}

// The client tells nodes its timeout, so that a node without a leader answers in time. Then the
// client knows that the edit was not applied.
func TestEditWithoutLeaderIsNotApplied(t *testing.T) {
	for _, timeout := range []time.Duration{200 * time.Millisecond, time.Second, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			c := scriptedClient(t, func(r *http.Request) any {
				attempts++
				waits, err := time.ParseDuration(r.Header.Get(api.HeaderTimeout))
				if time.Sleep(waits * 3 / 4); err != nil || waits > timeout || r.Context().Err() != nil {
					t.Errorf("the node is told %v, %v; want the time that is left of %v", waits, err, timeout)
				}
				return api.NewProblem(api.NoLeader, "the catalog has no leader")
			}, client.WithTimeout(timeout))
			_, err := c.PutPolicy(t.Context(), api.Policy{Name: "p"}, client.IfMatch(1))
			wantError(t, timeout.String(), err, client.ErrUnavailable, context.DeadlineExceeded)
			if timeout == 5*time.Second && attempts < 3 {
				t.Errorf("%d attempts within %v, want at least 3", attempts, timeout)
			}
		})
	}
}

// net/http would reject the header, which looks like a node that doesn't respond.
func TestAnAuthorWithALineBreakIsInvalid(t *testing.T) {
	err := newClient(t, []string{"n0"}).DeletePolicy(t.Context(), "p", client.Author("a\nb"))
	testutil.ErrorIs(t, "DeletePolicy", err, client.ErrInvalidRequest)
}

func TestARetriedPurgeSparesAPolicyThatWasCreatedAgain(t *testing.T) {
	for name, tc := range map[string]struct {
		before      any      // the answer to the first GET
		firstDelete api.Code // the answer to the first DELETE
		want        error
	}{
		"its answer was lost":    {api.Policy{Revision: 5}, api.OutcomeUnknown, client.ErrOutcomeUnknown},
		"it was already deleted": {api.NewProblem(api.UnknownPolicy, "none"), api.RevisionConflict, client.ErrRevisionConflict},
	} {
		var createdAgain bool
		c := scriptedClient(t, func(r *http.Request) any {
			switch {
			case r.URL.Path != "/v1/policies/p":
				return api.Cluster{}
			case r.Method == http.MethodGet && !createdAgain:
				return tc.before
			case r.Method == http.MethodGet:
				return api.Policy{Revision: 9}
			case r.Header.Get("If-Match") == `"9"`, r.Header.Get("If-Match")+r.Header.Get("If-None-Match") == "":
				t.Errorf("%s: the client has purged the new policy", name)
				return []byte{}
			case !createdAgain:
				createdAgain = true
				return api.NewProblem(tc.firstDelete, "the first answer")
			}
			return api.NewProblem(api.RevisionConflict, "the policy is at revision 9")
		})
		wantError(t, name, c.PurgePolicy(longDeadline(t), "p"), tc.want)
	}
}
