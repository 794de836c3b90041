package overload

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	promtest "github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// process is a running monitor in virtual time.
type process struct {
	*Monitor
	wait, probes atomic.Int64
}

func withProcess(t *testing.T, test func(*testing.T, *process)) {
	synctest.Test(t, func(t *testing.T) {
		p := &process{Monitor: NewMonitor(nil, slog.New(slog.DiscardHandler))}
		arrived := make(chan time.Time, 1)
		ctx, cancel := context.WithCancel(t.Context())
		go p.watch(ctx, func() {
			p.probes.Add(1)
			time.AfterFunc(time.Duration(p.wait.Load()), func() { arrived <- time.Now() })
		}, arrived)
		test(t, p)
		cancel()
		p.serve(time.Minute, 0)
	})
}

// serve has traffic for some time, in which input waits so long for a CPU.
func (p *process) serve(length, wait time.Duration) {
	p.wait.Store(int64(wait))
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		p.wake()
	}
}

// answer handles many requests with this context.
func (p *process) answer(ctx context.Context) {
	for range 100 {
		request := httptest.NewRequestWithContext(ctx, "GET", "/", nil)
		p.CountHangUps(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), request)
	}
}

func (p *process) loseCallers() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	p.answer(ctx)
}

const late = 60 * time.Millisecond

func TestOnlyALastingLackOfProcessorTimeIsAnOverload(t *testing.T) {
	for name, c := range map[string]struct {
		happen func(*process)
		want   bool
	}{
		"busy, but in time": {func(p *process) { p.serve(time.Minute, 20*time.Millisecond) }, false},
		"a flood":           {func(p *process) { p.serve(5*time.Second, late) }, true},
		"nothing is read":   {func(p *process) { p.serve(5*time.Second, 10*time.Second) }, true},
		"a spike of patient callers": {func(p *process) {
			p.answer(context.Background())
			p.serve(3*time.Second, late)
		}, false},
		"callers who give up": {func(p *process) {
			p.serve(time.Second, late)
			p.loseCallers()
			p.serve(tick*2, late)
		}, true},
		"they gave up in an outage, before a spike": {func(p *process) {
			p.loseCallers()
			p.serve(time.Second, 0)
			p.serve(2*time.Second, late)
		}, false},
		"a freeze": {func(p *process) {
			p.record(time.Minute, true)
			p.loseCallers()
			p.serve(300*time.Millisecond, late)
		}, false},
		"a hiccup in each second": {func(p *process) {
			for range 60 {
				p.serve(100*time.Millisecond, late)
				p.serve(900*time.Millisecond, 0)
			}
		}, false},
	} {
		withProcess(t, func(t *testing.T, p *process) {
			c.happen(p)
			testutil.Equal(t, name+": overloaded", p.isOverloaded(), c.want)
			testutil.Equal(t, name+": warns", p.Warnings() != nil, c.want)
			testutil.Equal(t, name+": counts seconds", promtest.ToFloat64(p.seconds) > 0, c.want)
		})
	}
}

func TestAnOverloadEndsWithoutTrafficAndThenNothingPolls(t *testing.T) {
	withProcess(t, func(t *testing.T, p *process) {
		p.serve(time.Minute, late)
		p.wait.Store(0)
		time.Sleep(2500 * time.Millisecond)
		testutil.Equal(t, "overloaded", p.isOverloaded(), false)
		testutil.Equal(t, "warnings at first", len(p.Warnings()), 1)
		time.Sleep(time.Minute)
		testutil.Equal(t, "warnings later", len(p.Warnings()), 0)
		p.probes.Store(0)
		time.Sleep(time.Hour)
		testutil.Equal(t, "probes of an idle process", p.probes.Load(), 0)
	})
}

// port accepts the connections that wait, and then fails.
type port struct {
	net.Listener
	protected net.Listener
	from      net.IP
	waiting   int
}

type socket struct {
	net.Conn
	from net.IP
}

func (s socket) RemoteAddr() net.Addr { return &net.TCPAddr{IP: s.from} }
func (socket) Close() error           { return nil }

func (p *port) Accept() (net.Conn, error) {
	if p.waiting == 0 {
		return nil, io.EOF
	}
	p.waiting--
	return socket{from: p.from}, nil
}

func (p *process) listen() *port {
	l := new(port)
	l.protected = p.Protect(l)
	return l
}

// open returns those of n connections from a host that are admitted.
func (p *port) open(host byte, n int) (admitted []net.Conn) {
	p.from = net.IPv4(192, 0, 2, host)
	p.waiting = n
	for {
		c, err := p.protected.Accept()
		if err != nil {
			return admitted
		}
		admitted = append(admitted, c)
	}
}

func closeAll(conns []net.Conn) {
	for _, c := range conns {
		c.Close()
		c.Close() // counts only once
	}
}

func TestAnOverloadedPortClosesOnlySurplusConnections(t *testing.T) {
	withProcess(t, func(t *testing.T, p *process) {
		const proxy, operator = 1, 2
		flooded, other := p.listen(), p.listen()
		first := flooded.open(proxy, 1000)
		testutil.Equal(t, "admitted before the overload", len(first), 1000)

		p.serve(5*time.Second, late)
		testutil.Equal(t, "admitted at its start", len(flooded.open(proxy, 1000)), spareBurst)
		testutil.Equal(t, "the metric", promtest.ToFloat64(p.shed), 1000-spareBurst)
		flooded.open(operator, 1) // or the port would forget the address, and give it a new spareBurst
		for range 100 {
			few, sideways := flooded.open(operator, manyConns-1), other.open(proxy, 200)
			testutil.Equal(t, "admitted from an address with few", len(few), manyConns-1)
			testutil.Equal(t, "admitted at a port without a crowd", len(sideways), 200)
			closeAll(append(few, sideways...))
		}
		p.serve(time.Second, late)
		testutil.Equal(t, "admitted a second later", len(flooded.open(proxy, 1000)), spareRate)

		closeAll(first)
		testutil.Equal(t, "admitted after most have left", len(flooded.open(proxy, 1000)), refillRate)

		p.serve(3*time.Second, 0)
		testutil.Equal(t, "admitted afterward", len(flooded.open(proxy, 1000)), 1000)
		testutil.Equal(t, "addresses that an empty port remembers", len(other.protected.(*listener).callers), 0)
	})
}
