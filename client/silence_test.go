package client_test

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// pause makes a node stop answering.
func (l *link) pause(node string) {
	l.outage.Store(&outage{until: time.Now().Add(time.Hour), node: node, hangs: true})
}

func timeOfTake(t *testing.T, c *client.Client) time.Duration {
	start := time.Now()
	wantAllowed(t, c, "k")
	return time.Since(start)
}

func TestASilentNodeCostsOneShortWait(t *testing.T) {
	for name, options := range map[string][]client.Option{"leaders": nil, "endpoints": {client.WithOnlyEndpoints()}} {
		runWithFake(t, name, func(t *testing.T, f *fake) {
			p := &link{next: f}
			c := newClient(t, f.urls[:], append(options, withTransport(p))...)
			wantAllowed(t, c, "k")
			time.Sleep(time.Second)
			p.pause("n0") // the others go on naming it as the leader, and can still reach it
			testutil.Between(t, "the first wait", timeOfTake(t, c), 300*time.Millisecond, 350*time.Millisecond)
			for range 20 {
				time.Sleep(time.Second)
				testutil.Equal(t, "a later wait", timeOfTake(t, c), 0)
			}
			testutil.Equal(t, "charged", f.spent("k"), 22)
		})
	}
}

func TestASlowShardBehindOneAddressIsNotSilent(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		l := &link{next: f, busy: 500 * time.Millisecond, busyKey: "slow", cancelable: true}
		c := newClient(t, f.urls[:1], client.WithOnlyEndpoints(), withTransport(l))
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
		p := &link{next: f}
		p.pause("n1")
		for range 10 {
			testutil.Between(t, "the wait", timeOfTake(t, newClient(t, f.urls[:], withTransport(p))), 0, 100*time.Millisecond)
		}
	})
}

func TestANodeThatIsBusyOrFarAwayIsNotSilent(t *testing.T) {
	for _, roundTrip := range []time.Duration{0, 80 * time.Millisecond, 400 * time.Millisecond} {
		runWithFake(t, roundTrip.String(), func(t *testing.T, f *fake) {
			l := &link{next: f, cancelable: true}
			l.there.Store(int64(roundTrip))
			c := newClient(t, f.urls[:], withTransport(l))
			f.always(fault{delay: time.Second})
			for range 5 {
				wantAllowed(t, c, "k")
			}
			testutil.Equal(t, "batches", len(f.batches()), 5)
		})
	}
}
