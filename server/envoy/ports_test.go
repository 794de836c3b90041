package envoy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A health watch keeps the gRPC port busy for all of shutdownTimeout.
func TestAJSONCallFinishesAtShutdownDespiteAHealthWatch(t *testing.T) {
	f := start(t, "{key: a, "+hourly(5)+"}", nil)
	watch, err := healthpb.NewHealthClient(f.conn).Watch(t.Context(), &healthpb.HealthCheckRequest{})
	testutil.Must(t, err)
	_, err = watch.Recv()
	testutil.Must(t, err)

	conn, err := net.Dial("tcp", f.http)
	testutil.Must(t, err)
	defer conn.Close()
	responses := bufio.NewReader(conn)
	wantStatus := func(want int) {
		t.Helper()
		resp, err := http.ReadResponse(responses, nil)
		testutil.Must(t, err)
		testutil.Equal(t, "status", resp.StatusCode, want)
	}
	const body = `{"domain":"shop","descriptors":[{"entries":[{"key":"a","value":"1"}]}]}`
	fmt.Fprintf(conn, "POST /json HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n", len(body))
	wantStatus(http.StatusContinue) // the call is in progress

	f.stop()
	f.await(f.fetcher(f.http+"/healthcheck"), "connection refused")
	io.WriteString(conn, body)
	wantStatus(http.StatusOK)
}
