package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestRetriedTakeIsChargedOnce(t *testing.T) {
	faults := map[string]fault{
		"lost reply": {loseReply: true}, "lost request": {loseRequest: true},
		"moved item": {refuseItems: api.NotLeader}, "item with unknown outcome": {refuseItems: api.OutcomeUnknown},
	}
	for _, code := range []api.Code{
		api.OutcomeUnknown, api.Internal,
		api.Overloaded, api.Draining, api.NoLeader, api.NotLeader, api.TooManyRequests,
	} {
		faults[string(code)] = rejection(code, 0)
	}
	for name, ft := range faults {
		runWithFake(t, name, func(t *testing.T, f *fake) {
			f.next(ft, ft, ft)
			wantAllowed(t, f.client(), "k")
			testutil.Equal(t, "attempts", len(f.batches()), 4)
			testutil.Equal(t, "charged", f.spent("k"), 1)
		})
	}
}

func TestRetriesEndAfterAMinuteOnlyIfTheOutcomeIsUnknown(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		f.always(fault{loseReply: true})
		start := time.Now()
		wantError(t, "lost replies", takeWithin(time.Hour, f.client(), "k"), client.ErrOutcomeUnknown)
		testutil.Equal(t, "wait", time.Since(start), time.Minute)
		f.next(rejection(api.Overloaded, 2*time.Minute))
		testutil.Must(t, takeWithin(time.Hour, f.client(), "k"))
	})
}

// The other take must not acknowledge the first batch, or the cluster would forget its reply.
func TestRetryAfterIsObeyedAndDoesNotBlockOtherTakes(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c, start := f.client(), time.Now()
		f.next(fault{loseReply: true}, rejection(api.Overloaded, time.Second))
		var wg sync.WaitGroup
		wg.Go(func() { wantAllowed(t, c, "k") })
		time.Sleep(100 * time.Millisecond)
		wantAllowed(t, c, "k")
		testutil.Equal(t, "end of another take", time.Since(start), 100*time.Millisecond)
		if wg.Wait(); time.Since(start) < time.Second {
			t.Errorf("tried again after %v, the store asked for 1s", time.Since(start))
		}
	})
}

// The shard responds, so this is no outage, however short the timeout is.
func TestRefusedOperationsKeepTheirReason(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client(client.WithTimeout(time.Millisecond))
		f.always(fault{refuseItems: api.Overloaded})
		err := takeWithin(time.Second, c, "k")
		wantError(t, "take", err, client.ErrUnavailable, context.DeadlineExceeded)
		testutil.Equal(t, "problem", api.AsProblem(err).Code, api.Overloaded)
		testutil.Equal(t, "refreshes", f.refreshes, 1)
		f.next()
		wantAllowed(t, c, "k")
	})
}

// listen serves the nodes over real connections, and returns a client of them.
func (f *fake) listen(opts ...client.Option) *client.Client {
	for n, address := range f.urls {
		s := httptest.NewServer(&httputil.ReverseProxy{
			Transport:    f,
			Rewrite:      func(r *httputil.ProxyRequest) { r.Out.URL.Host = strings.TrimPrefix(address, "http://") },
			ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
		})
		f.t.Cleanup(s.Close)
		f.advertised[n] = s.URL
	}
	return newClient(f.t, f.advertised[:], opts...)
}

// Under many kinds of faults, each allowed take is charged once. Of the failed ones, only those with
// an unknown outcome may be charged.
func TestChargesAddUpUnderFaults(t *testing.T) {
	seed, f := testutil.Seed(t), newFake(t)
	c := f.listen(client.WithTimeout(2 * time.Second))
	faults := []fault{
		{loseReply: true}, {loseRequest: true}, {refuseItems: api.Overloaded},
		rejection(api.OutcomeUnknown, 0), rejection(api.NoLeader, 0), rejection(api.Overloaded, 0),
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	f.inject(func(int, *wire.Batch) fault {
		switch n := rng.IntN(18); {
		case n < len(faults):
			return faults[n]
		case n == len(faults):
			return fault{delay: time.Duration(rng.IntN(20)) * time.Millisecond, loseReply: rng.IntN(2) == 0}
		case n == len(faults)+1:
			f.leader, f.term = rng.IntN(3), f.term+1
		}
		return fault{}
	})
	var wg sync.WaitGroup
	for caller := range uint64(24) {
		wg.Go(func() {
			key := fmt.Sprint("caller:", caller)
			allowed, unknown := takeImpatiently(t, c, key, rand.New(rand.NewPCG(seed, 1+caller)))
			if n := f.spent(key); n < allowed || n > allowed+unknown {
				t.Errorf("%s: charged %d; %d were allowed and %d are unknown", key, n, allowed, unknown)
			}
		})
	}
	wg.Wait()
}

// takeImpatiently makes takes and batches, some with a short deadline, and counts their outcomes.
func takeImpatiently(t *testing.T, c *client.Client, key string, rng *rand.Rand) (allowed, unknown int64) {
	count := func(d client.Decision, err error) {
		switch {
		case err == nil && d.Allowed:
			allowed++
		case errors.Is(err, client.ErrOutcomeUnknown):
			unknown++
		case !errors.Is(err, client.ErrUnavailable):
			t.Errorf("got %+v, %v; want success, ErrUnavailable or ErrOutcomeUnknown", d, err)
		}
	}
	for i := range 40 {
		ctx, cancel := context.Background(), func() {}
		if rng.IntN(3) == 0 {
			ctx, cancel = context.WithTimeout(ctx, time.Duration(rng.IntN(15))*time.Millisecond)
		}
		if i%4 == 0 {
			rs, err := c.TakeBatch(ctx, []client.Request{{Policy: "api", Key: key}, {Policy: "api", Key: key}})
			if err != nil {
				count(client.Decision{}, err)
			}
			for _, r := range rs {
				count(r.Decision, r.Err)
			}
		} else {
			count(c.Take(ctx, "api", key, 1))
		}
		cancel()
	}
	return allowed, unknown
}
