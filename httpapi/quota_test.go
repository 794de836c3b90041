package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi/quota"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// stall sends the headers of a take, but never its body.
func (node *testNode) stall(address, media string) {
	r := httptest.NewRequest("POST", "/v1/take", nil)
	pr, pw := io.Pipe()
	node.t.Cleanup(func() { pw.Close() })
	r.Body, r.RemoteAddr, r.ContentLength = pr, address, 100
	r.Header.Set("Content-Type", media)
	go node.service.ServeHTTP(httptest.NewRecorder(), r)
}

func TestStalledRequestsDoNotBlockOtherCallers(t *testing.T) {
	const attempts = 4200
	node := newTestNode(t)
	for range attempts {
		node.stall("192.0.2.1:1", api.MediaJSON)
	}
	const body = `{"policy":"api","key":"k"}`
	var rec *httptest.ResponseRecorder
	testutil.Eventually(t, "the attacker has used up its share", func() bool {
		rec = node.postFrom("192.0.2.1:1", "/v1/take", api.MediaJSON, body)
		return rec.Code == http.StatusTooManyRequests
	})
	if rec.Header().Get("Retry-After") == "" || !strings.Contains(rec.Body.String(), string(api.TooManyRequests)) {
		t.Errorf("the attacker got %v %s, want too-many-requests with Retry-After", rec.Header(), rec.Body)
	}
	top := node.do("GET", "/v1/top", "").body
	if !strings.Contains(top, `"address":"192.0.2.1",`) || strings.Contains(top, `"rejected":0`) {
		t.Errorf("the busiest callers don't include the attacker: %s", top)
	}
	for i := range 100 {
		if rec := node.postFrom(fmt.Sprintf("192.0.2.%d:1", 2+i), "/v1/take", api.MediaJSON, body); rec.Code != 200 {
			t.Fatalf("another caller got %d %s, want 200", rec.Code, rec.Body)
		}
	}
}

// The bound includes garbage, so it is higher than what a node charges for a body.
func TestHostileBodiesNeedBoundedMemory(t *testing.T) {
	node := newTestNode(t)
	fill := func(start, repeat, end string) string {
		return start + strings.Repeat(repeat, (api.MaxBody-len(start)-len(end))/len(repeat)) + end
	}
	var costs strings.Builder
	for i := range 350_000 {
		fmt.Fprintf(&costs, `"%x":1,`, i)
	}
	for name, body := range map[string]string{
		"costs":            `{"requests":[{"costs":{` + costs.String() + `"x":1}}]}`,
		"empty requests":   fill(`{"requests":[`, `{},`, `{}]}`),
		"wrong types":      fill(`{"requests":[`, `1,`, `1]}`),
		"escapes":          fill(`{"policy":"api","key":"`, `\\`, `"}`),
		"surrogates":       fill(`{"policy":"api","key":"`, `\ud83d\ude00`, `"}`),
		"empty strings":    fill(``, `""`, ``),
		"unknown fields":   fill(`{"x":[`, `{},`, `{}]}`),
		"nested lists":     fill(`{"x":`, `[`, ``),
		"limits":           fill(`{"key":"k","limits":[`, `{},`, `{}]}`),
		"duplicate fields": fill(`{"requests":[{`, `"key":"",`, `"key":""}]}`),
	} {
		for _, path := range []string{"/v1/take", "/v1/take/batch"} {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			rec := node.postFrom("192.0.2.1:1", path, api.MediaJSON, body)
			runtime.ReadMemStats(&after)
			if rec.Code != http.StatusBadRequest {
				t.Errorf("%s: got %d %.200s, want 400", name, rec.Code, rec.Body)
			}
			if used := after.TotalAlloc - before.TotalAlloc; used > 12*api.MaxBody {
				t.Errorf("%s to %s: allocated %d MiB, want at most %d", name, path, used>>20, 12*api.MaxBody>>20)
			}
		}
	}
}

func TestRequestsForBucketsNeedATurn(t *testing.T) {
	node := newTestNode(t)
	for _, address := range []string{"192.0.2.1", "127.0.0.1"} { // a lone caller would need no turn
		if _, err := node.service.turns.Begin(t.Context(), wire.CallerID(api.Caller{Address: address}), quota.TotalBytes); err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct{ name, path, body string }{
		{"take", "/v1/take", `{"policy":"api","key":"k"}`},
		{"explain", "/v1/explain", `{"policy":"api","key":"k"}`},
		{"release without a body", "/v1/permits/" + newHoldID("k").Permit() + "/release", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			wantProblem(t, node.post(tc.path, tc.body, "X-Rlstore-Timeout: 10ms"), api.TooManyRequests, "busy")
		})
	}
}
