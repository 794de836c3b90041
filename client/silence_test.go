package client_test

import (
	"bytes"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// pausable is a fake cluster whose nodes can stop answering any request.
type pausable struct {
	*fake
	paused    [3]atomic.Bool
	roundTrip time.Duration
}

func (p *pausable) RoundTrip(r *http.Request) (*http.Response, error) {
	delay := p.roundTrip
	if p.paused[r.URL.Host[1]-'0'].Load() {
		delay = time.Hour
	}
	select {
	case <-time.After(delay):
		return p.fake.RoundTrip(r)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func timeOfTake(t *testing.T, c *client.Client) time.Duration {
	start := time.Now()
	wantAllowed(t, c, "k")
	return time.Since(start)
}

func TestASilentNodeCostsOneShortWait(t *testing.T) {
	for name, options := range map[string][]client.Option{"leaders": nil, "endpoints": {client.WithOnlyEndpoints()}} {
		runWithFake(t, name, func(t *testing.T, f *fake) {
			p := &pausable{fake: f}
			c := newClient(t, f.urls[:], append(options, withTransport(p))...)
			wantAllowed(t, c, "k")
			time.Sleep(time.Second)
			p.paused[0].Store(true) // the others go on naming it as the leader, and can still reach it
			testutil.Between(t, "the first wait", timeOfTake(t, c), 300*time.Millisecond, 350*time.Millisecond)
			for range 20 {
				time.Sleep(time.Second)
				testutil.Equal(t, "a later wait", timeOfTake(t, c), 0)
			}
			testutil.Equal(t, "charged", f.spent("k"), 22)
		})
	}
}

// slowBatches is a fake cluster that needs a while for each batch with the key "slow", and no time for anything else.
type slowBatches struct{ *fake }

func (s slowBatches) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte("slow")) && backoff.Sleep(r.Context(), 500*time.Millisecond) != nil {
			return nil, r.Context().Err()
		}
	}
	return s.fake.RoundTrip(r)
}

func TestASlowShardBehindOneAddressIsNotSilent(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := newClient(t, f.urls[:1], client.WithOnlyEndpoints(), withTransport(slowBatches{f}))
		for i := range 30 {
			wantAllowed(t, c, "k")
			start := time.Now()
			wantAllowed(t, c, "slow")
			if i > 0 {
				testutil.Equal(t, "a later wait", time.Since(start), 500*time.Millisecond)
			}
		}
		testutil.Equal(t, "charged", f.spent("slow"), 30)
	})
}

func TestANewClientDoesNotWaitForSilentEndpoints(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		p := &pausable{fake: f}
		p.paused[1].Store(true)
		for range 10 {
			testutil.Between(t, "the wait", timeOfTake(t, newClient(t, f.urls[:], withTransport(p))), 0, 100*time.Millisecond)
		}
	})
}

func TestANodeThatIsBusyOrFarAwayIsNotSilent(t *testing.T) {
	for _, roundTrip := range []time.Duration{0, 80 * time.Millisecond, 400 * time.Millisecond} {
		runWithFake(t, roundTrip.String(), func(t *testing.T, f *fake) {
			c := newClient(t, f.urls[:], withTransport(&pausable{fake: f, roundTrip: roundTrip}))
			f.always(fault{delay: time.Second})
			for range 5 {
				wantAllowed(t, c, "k")
			}
			testutil.Equal(t, "batches", len(f.batches()), 5)
		})
	}
}
