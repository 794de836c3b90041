package redis_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/redis"
)

// startWithTLS returns a function that connects to a server whose store is decide.
func startWithTLS(t *testing.T, canServe bool, decide func([]adapter.Request) error) func() *tls.Conn {
	lender := httptest.NewTLSServer(nil) // of a certificate
	t.Cleanup(lender.Close)
	addr, _ := startServer(t, func(s *redis.Server) {
		s.Listener = tls.NewListener(redis.ReadAhead(s.Listener), lender.TLS)
		s.CanServe = func() bool { return canServe }
		s.Store = storeFunc(func(_ context.Context, _ adapter.Identity, r []adapter.Request) (all []adapter.Result) {
			err := decide(r)
			for range r {
				all = append(all, adapter.Result{Allowed: true, Err: err})
			}
			return all
		})
	})
	return func() *tls.Conn {
		conn, err := tls.Dial("tcp", addr, lender.Client().Transport.(*http.Transport).TLSClientConfig)
		testutil.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(time.Minute))
		return conn
	}
}

func TestWaitingCommandsShareABatchAlthoughEachHasATLSRecord(t *testing.T) {
	var batches atomic.Int64
	allSent := make(chan struct{})
	conn := startWithTLS(t, true, func([]adapter.Request) error {
		<-allSent
		batches.Add(1)
		return nil
	})()
	for range 100 {
		io.WriteString(conn, "RL.TAKE api "+strings.Repeat("k", 100)+"\r\n")
	}
	io.WriteString(conn, "QUIT\r\n")
	close(allSent)
	replies, _ := io.ReadAll(conn)
	testutil.Equal(t, "replies", strings.Count(string(replies), "*5"), 100)
	testutil.Between(t, "batches", batches.Load(), 1, 6)
}

func TestANodeThatCannotServeDismissesOnlyClientsWhoseTakesFail(t *testing.T) {
	var failed atomic.Int64
	decide := func(requests []adapter.Request) error {
		switch requests[0].Key {
		case "open":
			return nil
		case "counted":
			failed.Add(int64(len(requests)))
		}
		return api.NewProblem(api.OutcomeUnknown, "the leader has gone")
	}
	dialCutOff := startWithTLS(t, false, decide)
	staying := map[string]*tls.Conn{"open": dialCutOff(), "at-a-working-node": startWithTLS(t, true, decide)()}

	began := time.Now()
	gateway := dialCutOff()
	go func() { // it always has unread commands at the node
		for err := error(nil); err == nil; time.Sleep(time.Millisecond) {
			_, err = io.WriteString(gateway, "RL.TAKE api counted\r\n")
		}
	}()
	replies, err := io.ReadAll(gateway)
	testutil.Must(t, err)
	testutil.Equal(t, "replies, against takes", int64(strings.Count(string(replies), "\n")), failed.Load())
	testutil.Between(t, "the age of the connection", time.Since(began), 2*time.Second, time.Minute)

	for _, command := range []string{"NONSENSE", "RL.TAKE api open", "RL.TAKE api closed"} {
		io.WriteString(staying["open"], command+"\r\n")
		_, err := bufio.NewReader(staying["open"]).ReadByte()
		testutil.Equal(t, "the error of "+command, err, nil)
	}
	for key, conn := range staying {
		for range 3 {
			io.WriteString(conn, "RL.TAKE api "+key+"\r\n")
			_, err := bufio.NewReader(conn).ReadByte()
			testutil.Equal(t, "the error of the client "+key, err, nil)
		}
	}
}
