package edge_test

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
)

// BenchmarkLeasedTake sends JSON takes on a hot key. The caller allocates nothing, so all allocations are the edge's.
func BenchmarkLeasedTake(b *testing.B) {
	h := startHome(b)
	h.mustPut(b, "busy", "{mode: leased, limits: [{rate: 1000000000, per: 1s}]}")
	e := startEdge(b, h.url, edge.Config{})
	conn, err := net.Dial("tcp", strings.TrimPrefix(e.url, "http://"))
	testutil.Must(b, err)
	defer conn.Close()
	const body = `{"policy":"busy","key":"bench:key:0000000042"}`
	request := fmt.Appendf(nil, "POST /v1/take HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"+
		"Content-Length: %d\r\n\r\n%s", len(body), body)
	responses := bufio.NewReader(conn)
	b.ReportAllocs()
	for b.Loop() {
		_, err := conn.Write(request)
		for line := []byte(" "); err == nil && line[0] != '{'; {
			line, err = responses.ReadSlice('\n')
		}
		testutil.Must(b, err)
	}
}
