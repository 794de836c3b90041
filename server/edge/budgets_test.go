package edge_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
)

func TestBudgetsStayTogetherDuringASplit(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	for _, name := range []string{"user", "org"} {
		h.mustPut(t, name, "limits: [{rate: 1, per: 24h, burst: 1000000}]")
	}
	requests := make([]string, 20)
	for i := range requests {
		requests[i] = fmt.Sprintf(`{"policy":"user","key":"{%d}ann","also":[{"policy":"org","key":"{%[1]d}"}]}`, i)
	}
	var done atomic.Bool
	var allowed, unknown atomic.Int64
	var callers sync.WaitGroup
	for _, s := range []site{h.site, startEdge(t, h.url, edge.Config{})} {
		callers.Go(func() {
			for last := false; !last; {
				last = done.Load()
				body := s.send(t, `POST /v1/take/batch {"requests":[`+strings.Join(requests, ",")+`]}`).body
				allowed.Add(int64(strings.Count(body, `"allowed":true`)))
				unknown.Add(int64(strings.Count(body, `"outcome":"unknown"`)))
				if strings.Contains(body, "invalid-request") {
					t.Errorf("a request was cut apart: %s", body)
					return
				}
			}
		})
	}
	split := h.send(t, `POST /v1/cluster/split {"to":5}`)
	done.Store(true)
	callers.Wait()
	testutil.Equal(t, "the status of "+split.body, split.status, 200)
	var used int64
	for i := range requests {
		s, err := h.admin.Peek(t.Context(), "user", fmt.Sprintf("{%d}ann", i), client.Also("org", fmt.Sprintf("{%d}", i)))
		testutil.Must(t, err)
		testutil.Equal(t, "the organization's tokens", s.Budgets[1].Used, s.Budgets[0].Used)
		used += s.Used
	}
	if used == 0 || used < allowed.Load() || used > allowed.Load()+unknown.Load() {
		t.Errorf("%d tokens were used by %d allowed and %d unknown takes", used, allowed.Load(), unknown.Load())
	}
}
