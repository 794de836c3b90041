package lookup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// server is a name server for one name.
type server struct {
	mu    sync.Mutex
	delay time.Duration
	ip    string
	err   error
	asked int
}

func (s *server) set(delay time.Duration, ip string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay, s.ip, s.err = delay, ip, err
}

func withNames(t *testing.T, test func(*testing.T, *Names, *server)) {
	synctest.Test(t, func(t *testing.T) {
		s := new(server)
		test(t, New(func(context.Context, string) ([]string, error) {
			s.mu.Lock()
			delay, ip, err := s.delay, s.ip, s.err
			s.asked++
			s.mu.Unlock()
			time.Sleep(delay)
			return []string{ip}, err
		}), s)
		time.Sleep(time.Minute)
	})
}

func lookUp(n *Names, timeout time.Duration) string {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	start := time.Now()
	ips, err := n.Host(ctx, "n1")
	if err != nil {
		return fmt.Sprint(err, " after ", time.Since(start))
	}
	return fmt.Sprint(ips, " after ", time.Since(start))
}

func TestALookUpOutlivesItsCallerAndTheErrorNamesIt(t *testing.T) {
	withNames(t, func(t *testing.T, n *Names, s *server) {
		s.set(5*time.Second, "192.0.2.1", nil)
		for range 49 {
			testutil.Equal(t, "at first", lookUp(n, 100*time.Millisecond), "lookup n1: no name server has answered after 100ms")
		}
		time.Sleep(200 * time.Millisecond)
		testutil.Equal(t, "later", lookUp(n, time.Second), "[192.0.2.1] after 50ms")
		s.mu.Lock()
		defer s.mu.Unlock()
		testutil.Equal(t, "look-ups", s.asked, 6)
	})
}

func TestTheLastAddressesServeUntilThereIsANewerAnswer(t *testing.T) {
	withNames(t, func(t *testing.T, n *Names, s *server) {
		for _, step := range []struct {
			delay time.Duration
			ip    string
			err   error
			want  string
		}{
			{time.Millisecond, "192.0.2.1", nil, "[192.0.2.1] after 1ms"},
			{time.Millisecond, "", &net.DNSError{Err: "server misbehaving"}, "[192.0.2.1] after 1ms"},
			{20 * time.Second, "", &net.DNSError{Err: "timeout"}, "[192.0.2.1] after 50ms"},
			{time.Millisecond, "192.0.2.2", nil, "[192.0.2.2] after 1ms"},
			{time.Millisecond, "", &net.DNSError{Name: "n1", Err: "no such host", IsNotFound: true}, "lookup n1: no such host after 1ms"},
		} {
			s.set(step.delay, step.ip, step.err)
			testutil.Equal(t, "the answer", lookUp(n, time.Second), step.want)
			time.Sleep(time.Second)
		}
	})
}

func TestAnOldAddressDelaysNoConnectionToANewOne(t *testing.T) {
	withNames(t, func(t *testing.T, n *Names, s *server) {
		s.set(0, "192.0.2.1", nil)
		lookUp(n, time.Second)
		s.set(200*time.Millisecond, "192.0.2.2", nil)
		start, reached := time.Now(), errors.New("the new address")
		_, err := n.Connect(t.Context(), "n1", func(ctx context.Context, ips []string) (net.Conn, error) {
			if ips[0] == "192.0.2.2" {
				return nil, reached
			}
			<-ctx.Done()
			return nil, ctx.Err()
		})
		testutil.ErrorIs(t, "the result", err, reached)
		testutil.Equal(t, "the wait", time.Since(start), 200*time.Millisecond)
	})
}

func TestAClientWaitsForADistantNameServer(t *testing.T) {
	withNames(t, func(t *testing.T, n *Names, s *server) {
		n.withPatience(System.patience)
		s.set(0, "192.0.2.1", nil)
		lookUp(n, time.Second)
		s.set(200*time.Millisecond, "192.0.2.2", nil)
		testutil.Equal(t, "the answer", lookUp(n, time.Second), "[192.0.2.2] after 200ms")
	})
}

func TestAProgramCanReplaceTheDefaultResolver(t *testing.T) {
	defer func(old *net.Resolver) { net.DefaultResolver = old }(net.DefaultResolver)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("the program's own")
	}}
	testutil.Contains(t, "the answer", lookUp(System, time.Minute), "the program's own")
}
