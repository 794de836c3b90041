package client_test

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// onlyEndpoints returns a client of the first two nodes. It must not use the addresses that the cluster advertises.
func onlyEndpoints(t *testing.T, f *fake) *client.Client {
	f.advertised = [3]string{"http://inside0", "http://inside1", "http://inside2"}
	return newClient(t, f.urls[:2], client.WithOnlyEndpoints(),
		withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
			if !slices.Contains(f.urls[:2], "http://"+r.URL.Host) {
				t.Errorf("got a request for %s, which is not an endpoint", r.URL)
				return nil, syscall.ECONNREFUSED
			}
			return f.RoundTrip(r)
		})))
}

func TestOnlyEndpointsNeedOneRequestAndPreferTheLeader(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := onlyEndpoints(t, f)
		var last atomic.Int64
		f.inject(func(node int, _ *wire.Batch) fault { last.Store(int64(node)); return fault{} })
		for _, leader := range []int{2, 0, 1, 0} {
			f.setLeader(leader)
			for range 12 {
				wantAllowed(t, c, "k")
				time.Sleep(time.Second)
			}
			if leader < 2 {
				testutil.Equal(t, "node in use", int(last.Load()), leader)
			}
		}
		testutil.Equal(t, "batches", len(f.batches()), 48)
	})
}

func TestOnlyEndpointsFailOverAndRecover(t *testing.T) {
	redirect := rejection(api.NotLeader, 0)
	redirect.problem.Leader = "http://inside2"
	for name, ft := range map[string]fault{
		"silent": silence, "broken": {loseReply: true}, "redirects": redirect, "cut off": {refuseItems: api.NoLeader},
		"stopping": rejection(api.Draining, 0), "bad gateway": rejection(api.OutcomeUnknown, 0),
	} {
		runWithFake(t, name, func(t *testing.T, f *fake) {
			c := onlyEndpoints(t, f)
			for _, bad := range []int{0, 1, 0} {
				f.setLeader(bad)
				f.inject(func(node int, _ *wire.Batch) fault { return map[int]fault{bad: ft}[node] })
				wantAllowed(t, c, "k")
			}
			testutil.Equal(t, "charged", f.spent("k"), 3)
		})
	}
}

func TestAnAttemptThatIsCutOffHidesNoEarlierCause(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		var attempts atomic.Int32
		c := f.client(client.WithTimeout(500*time.Millisecond), withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.URL.Path == "/v1/version" && attempts.Add(1) > 1 {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			return nil, &net.DNSError{Name: "misspelled", Err: "no such host"}
		})))
		_, err := c.Version(t.Context())
		testutil.Contains(t, "the error", fmt.Sprint(err), "no such host")
	})
}
