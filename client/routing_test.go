package client_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestTakesGoStraightToTheLeader(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client()
		wantAllowed(t, c, "k")
		testutil.Equal(t, "batches", len(f.batches()), 1)
		f.setLeader(1)
		wantAllowed(t, c, "k")
		wantAllowed(t, c, "k")
		testutil.Equal(t, "batches after one detour", len(f.batches()), 4)
		testutil.Equal(t, "refreshes", f.refreshes, 1)

		// Without a leader, a node that may forward would wait for one.
		f.setLeader(-1)
		time.AfterFunc(time.Second, func() { f.setLeader(2) })
		wantAllowed(t, c, "k")
		testutil.Equal(t, "forwarded", f.forwarded, 0)
	})
}

func TestRedirectsInACircleLeadToARefresh(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client()
		wantAllowed(t, c, "k")
		f.inject(func(node int, _ *wire.Batch) (ft fault) {
			if node < 2 { // these two name each other
				ft = rejection(api.NotLeader, 0)
				ft.problem.Leader = f.urls[1-node]
			}
			return ft
		})
		f.setLeader(2)
		wantAllowed(t, c, "k")
	})
}

func TestReachesLeaderThroughOtherNodes(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		f.advertised[0] = "http://unreachable"
		c := f.client()
		for range 20 {
			wantAllowed(t, c, "k")
		}
		testutil.Equal(t, "forwarded", f.forwarded, 20)
		testutil.Equal(t, "charged", f.spent("k"), 20)
	})
}

// frozen returns faults for a node that accepts batches, but doesn't answer.
func frozen(node int) func(int, *wire.Batch) fault {
	return func(to int, _ *wire.Batch) fault { return map[int]fault{node: silence}[to] }
}

func TestFrozenLeaderIsReplaced(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		patient, impatient := f.client(), f.client(client.WithTimeout(100*time.Millisecond))
		wantAllowed(t, patient, "k")
		wantAllowed(t, impatient, "other")
		f.inject(frozen(0))
		f.setLeader(2)
		wantAllowed(t, patient, "k")
		testutil.Equal(t, "charged", f.spent("k"), 2)
		for began := time.Now(); time.Since(began) < 3*time.Second; time.Sleep(50 * time.Millisecond) {
			impatient.Take(t.Context(), "api", "other", 1)
		}
		mustTake(t, impatient, "api", "other")
	})
}

// A cluster that was restored from a backup can have other shards. Its slot map has version 1 again.
func TestTakesFollowSlotMapChanges(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		f.slots = oldSlots
		c := f.client()
		wantAllowed(t, c, "k")
		f.locked(func() { f.slots = storeSlots })
		reqs := make([]client.Request, 30)
		for i := range reqs {
			reqs[i] = client.Request{Policy: "api", Key: fmt.Sprint("user:", i)}
		}
		rs, err := c.TakeBatch(t.Context(), reqs)
		testutil.Must(t, err)
		for i, r := range rs {
			if r.Err != nil || f.spent(r.Key) != 1 || r.Commit.Shard != shardOf(r.Key) {
				t.Errorf("result %d: got %+v, want it charged once by the key's new shard", i, r)
			}
		}
		testutil.Equal(t, "refreshes", f.refreshes, 2)
	})
}

func TestMovedBatchIsSentAgainUnlessItsOutcomeIsUnknown(t *testing.T) {
	for name, tc := range map[string]struct {
		first      fault
		newCluster string
		want       []error
	}{
		"refused":    {rejection(api.NotLeader, 0), "restored", nil},
		"lost reply": {fault{loseReply: true}, "restored", []error{client.ErrOutcomeUnknown}},
		"lost reply, but the new shard comes from a split": {fault{loseReply: true}, "", nil},
	} {
		runWithFake(t, name, func(t *testing.T, f *fake) {
			f.slots = oldSlots
			f.inject(func(int, *wire.Batch) fault {
				f.slots, f.clusterID, f.fault = storeSlots, tc.newCluster, nil
				return tc.first
			})
			wantError(t, "take", takeWithin(time.Minute, f.client(), "k"), tc.want...)
			testutil.Equal(t, "charged", f.spent("k"), 1)
		})
	}
}

// A node that was removed still knows the others.
func TestRemovedEndpointLeadsToOtherNodes(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		nodes := roundTripper(func(r *http.Request) (*http.Response, error) {
			switch {
			case r.URL.Host != "removed":
				return f.RoundTrip(r)
			case r.URL.Path == "/v1/cluster":
				return respond(f.cluster(0))
			}
			return respond(api.NewProblem(api.Draining, "this node was removed"))
		})
		c := newClient(t, []string{"removed"}, withTransport(nodes))
		if list, err := c.Policies(t.Context()); err != nil || len(list.Policies) == 0 {
			t.Errorf("got %+v, %v; want the policies", list, err)
		}
	})
}

// With HTTP_PROXY, the endpoints may bypass the proxy, while the names that the nodes advertise don't.
func TestAProxyInFrontOfTheAdvertisedNamesLeadsBackToTheEndpoints(t *testing.T) {
	for _, status := range []int{http.StatusForbidden, http.StatusNotFound, http.StatusServiceUnavailable} {
		runWithFake(t, http.StatusText(status), func(t *testing.T, f *fake) {
			f.advertised = [3]string{"http://inside0", "http://inside1", "http://inside2"}
			c := f.client(withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
				if !strings.HasPrefix(r.URL.Host, "inside") {
					return f.RoundTrip(r)
				}
				return &http.Response{StatusCode: status, Body: http.NoBody, Request: r}, nil
			})))
			for range 10 {
				wantAllowed(t, c, "k")
				_, err := c.Version(t.Context())
				wantError(t, "a request", err)
				time.Sleep(time.Second)
			}
			testutil.Equal(t, "charged", f.spent("k"), 10)
		})
	}
}
