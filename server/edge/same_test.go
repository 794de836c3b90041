package edge_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
)

// requests go to a node and to an edge, after the status that both must return. WHO is "node" or "edge", and HOLD is
// the id of the last reservation or permit.
const requests = `
200 POST /v1/take {"policy":"one","key":"WHO"}
200 POST /v1/take {"policy":"one","key":"WHO","cost":2,"request_id":"WHO-1"}
200 POST /v1/take {"policy":"one","key":"WHO","cost":2,"request_id":"WHO-1"}
200 POST /v1/take {"policy":"one","key":"WHO","request_id":"disposable:WHO"}
200 POST /v1/take {"policy":"one","key":"WHO","request_id":"disposable:WHO"}
200 POST /v1/peek {"policy":"one","key":"WHO"}
200 POST /v1/take {"policy":"one","key":"WHO","cost":3}
429 POST /v1/take?deny_status=429 {"policy":"one","key":"WHO","cost":3}
403 POST /v1/take?deny_status=403 {"policy":"one","key":"WHO","cost":3}
200 POST /v1/take {"policy":"one","key":"WHO","cost":3,"overdraw":true}
200 POST /v1/peek {"policy":"one","key":"WHO"}
200 POST /v1/refund {"policy":"one","key":"WHO","cost":3,"request_id":"WHO-2"}
200 POST /v1/refund {"policy":"one","key":"WHO","cost":3,"request_id":"WHO-2"}
200 POST /v1/take {"policy":"one","key":"WHO","anonymous":true}
200 POST /v1/take {"policy":"two","key":"WHO","costs":{"a":1,"b":3}}
200 POST /v1/peek {"policy":"two","key":"WHO"}
200 POST /v1/take {"policy":"shadow","key":"WHO"}
200 POST /v1/take {"policy":"shadow","key":"WHO"}
200 POST /v1/take {"policy":"off","key":"WHO"}
200 POST /v1/take {"limits":[{"rate":1,"per":"1h","burst":2}],"key":"WHO"}
200 POST /v1/peek {"limits":[{"rate":1,"per":"1h","burst":2}],"key":"WHO"}
200 POST /v1/take {"policy":"blocks","key":"WHO"}
200 POST /v1/take {"policy":"blocks","key":"WHO"}
429 POST /v1/take?deny_status=429 {"policy":"blocks","key":"WHO"}
200 POST /v1/peek {"policy":"blocks","key":"WHO"}
200 POST /v1/pause {"policy":"one","key":"WHO-paused","duration":"1h"}
429 POST /v1/take?deny_status=429 {"policy":"one","key":"WHO-paused"}
200 POST /v1/take {"policy":"one","key":"WHO-allow","cost":3}
429 POST /v1/take?deny_status=429 {"policy":"one","key":"WHO-deny"}
429 POST /v1/take?deny_status=429 {"policy":"one","key":"WHO-ban"}
200 POST /v1/take {"policy":"one","key":"WHO-limits"}
200 POST /v1/take/batch {"requests":[{"policy":"one","key":"WHO-b"},{"policy":"two","key":"WHO-b"},{"key":"k"}]}
200 POST /v1/take/batch {"requests":[{"policy":"none","key":"k"},{"policy":"one","key":"k","cost":9}]}
200 POST /v1/take/batch {"atomic":true,"requests":[{"policy":"one","key":"{WHO}"},{"policy":"blocks","key":"{WHO}"}]}
200 POST /v1/take/batch {"atomic":true,"requests":[{"policy":"one","key":"{WHO}"},{"policy":"blocks","key":"{WHO}"}]}
404 POST /v1/take/batch {"atomic":true,"requests":[{"policy":"one","key":"{WHO}"},{"policy":"none","key":"{WHO}"}]}
422 POST /v1/take/batch {"atomic":true,"requests":[{"policy":"one","key":"a"},{"policy":"one","key":"c"}]}
422 POST /v1/take/batch {"atomic":true,"requests":[{"policy":"one","key":"{a}"},{"policy":"one","key":"{a}b","cost":9}]}
200 POST /v1/take {"policy":"one","key":"{WHO}x","also":[{"policy":"one","key":"{WHO}y"}],"cost":3,"priority":true}
429 POST /v1/take?deny_status=429 {"policy":"one","key":"{WHO}x","also":[{"policy":"one","key":"{WHO}y"}],"cost":3}
200 POST /v1/refund {"policy":"one","key":"{WHO}x","also":[{"policy":"one","key":"{WHO}y"}],"cost":3}
200 POST /v1/reservations {"policy":"one","key":"{WHO}x","also":[{"policy":"one","key":"{WHO}y"}]}
200 POST /v1/reservations/HOLD/commit {"cost":2}
200 POST /v1/peek {"policy":"one","key":"{WHO}x","also":[{"policy":"one","key":"{WHO}y"}]}
200 POST /v1/take/batch {"requests":[{"policy":"one","key":"{WHO}x","also":[{"policy":"one","key":"{WHO}y"}]},{"key":"k"}]}
400 POST /v1/take {"policy":"one","key":"a","also":[{"policy":"two","key":"c"}]}
200 POST /v1/reservations {"policy":"one","key":"WHO-r","cost":3}
200 POST /v1/reservations/HOLD/renew {"ttl":"1h"}
200 POST /v1/reservations/HOLD/commit {"cost":1}
200 POST /v1/reservations/HOLD/commit {"cost":1}
200 POST /v1/reservations {"policy":"one","key":"WHO-r","cost":2,"request_id":"WHO-3"}
200 POST /v1/reservations {"policy":"one","key":"WHO-r","cost":2,"request_id":"WHO-3"}
200 POST /v1/reservations/HOLD/cancel
409 POST /v1/reservations/HOLD/renew {"ttl":"1h"}
200 POST /v1/permits {"policy":"permits","key":"WHO","ttl":"1h"}
200 POST /v1/permits {"policy":"permits","key":"WHO","ttl":"1h"}
200 POST /v1/permits/HOLD/renew {"ttl":"2h"}
200 POST /v1/permits/HOLD/release
200 POST /v1/permits/HOLD/release
400 POST /v1/permits/nonsense/release
404 POST /v1/take {"policy":"none","key":"k"}
404 POST /v1/take {"policy":"not a name","key":"k"}
404 POST /v1/take {"policy":"","key":"k"}
400 POST /v1/take {"policy":"one","key":""}
422 POST /v1/take {"policy":"one","key":"k","cost":9}
400 POST /v1/take {"policy":"one","key":"k","costs":{"none":1}}
422 POST /v1/take {"policy":"permits","key":"k"}
422 POST /v1/take {"limits":[{"rate":-1}],"key":"k"}
400 POST /v1/take {"policy":"one","kye":"k"}
405 GET /v1/take
200 GET /v1/check/web
429 GET /v1/check/web
403 GET /v1/check/web?deny_status=403
403 GET /v1/check/keyless
404 GET /v1/check/none
404 GET /v1/check/not%20a%20name
`

const commands = `
RL.TAKE one WHO-redis
RL.TAKE one WHO-redis 2 WHO-4
RL.TAKE one WHO-redis 2 WHO-4
RL.TAKE one WHO-redis 3
RL.TAKE one WHO-deny
RL.TAKE none k
RL.TAKE one k 9
CL.THROTTLE WHO-cell 1 1 3600
CL.THROTTLE WHO-cell 1 1 3600 2
CL.THROTTLE WHO-cell 1 1 3600 0
CL.THROTTLE WHO-cell 1 1 3600 -1
EVALSHA f52a5b566060d79fd321d695df55bc918339c4aa 1 WHO-rate 2 1 3600 2
EVALSHA f52a5b566060d79fd321d695df55bc918339c4aa 1 WHO-rate 2 1 3600 1
EVALSHA 054143318f521948424aa25df61d7f7ba835a9d7 1 WHO-most 2 1 3600 5
`

var (
	holdID = regexp.MustCompile(`"(?:reservation|permit)_id":"([^"]+)"`)
	// position is where a decision is in the log.
	position = regexp.MustCompile(`"commit":\{"shard":[1-9]\d*,"index":[1-9][^}]*\}`)
	// wording differs between a node's own checks and those of a shard, which is what the Go client gets.
	wording = regexp.MustCompile(`request \d: |key \S+: |the smallest burst of the policy is |policy \S+ has a burst of |` +
		`, so the take can never pass`)
	bigNumber = regexp.MustCompile(`\d{4,}(\.\d+)?`)
)

// withoutDifferences hides who has answered, and rounds times, so that the test may be slow.
func withoutDifferences(text, who string) string {
	text = position.ReplaceAllString(strings.ReplaceAll(text, who, "WHO"), "COMMIT")
	text = wording.ReplaceAllString(text, "")
	return bigNumber.ReplaceAllStringFunc(text, func(digits string) string {
		n, _ := strconv.ParseFloat(digits, 64)
		return fmt.Sprintf("%.2g", n)
	})
}

// play returns the answers to requests and commands.
func (s site) play(t *testing.T, who string) (answers []string) {
	hold := "HOLD"
	for line := range strings.Lines(strings.TrimSpace(requests)) {
		status, request, _ := strings.Cut(strings.TrimSpace(line), " ")
		r := s.send(t, strings.NewReplacer("WHO", who, "HOLD", hold).Replace(request),
			"X-User: "+who, api.HeaderRequestID+": id", api.HeaderHeaders+": true")
		testutil.Equal(t, who+": "+request, strconv.Itoa(r.status), status)
		if m := holdID.FindStringSubmatch(r.body); m != nil {
			hold = m[1]
		}
		if strings.Contains(request, "/v1/check/") { // it ignores the caller's id
			r.header.Del(api.HeaderRequestID)
		}
		r.header.Del("Date")
		r.header.Del("Content-Length")
		answers = append(answers, request+"\n"+strings.ReplaceAll(fmt.Sprint(r.header, "\n", r.body), hold, "HOLD"))
	}
	for line := range strings.Lines(strings.TrimSpace(commands)) {
		answers = append(answers, line+s.command(t.Context(), strings.ReplaceAll(line, "WHO", who)))
	}
	return answers
}

func TestAnEdgeAnswersLikeANode(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	const single = "limits: [{rate: 1, per: 1h}]\n"
	for name, doc := range map[string]string{
		"one":     "{limits: [{rate: 1, per: 1h, burst: 5}], headers: [x-ratelimit]}",
		"two":     "limits: [{name: a, rate: 1, per: 1h, burst: 2}, {name: b, rate: 1, per: 1h, burst: 4, unit: words}]",
		"shadow":  single + "enforcement: shadow",
		"off":     single + "enforcement: 'off'",
		"blocks":  single + "block_for: [2h]",
		"permits": "limits: [{algorithm: concurrency, max: 1}]",
		"web":     single + "check: {key: ['header:X-User']}\nheaders: [x-ratelimit]",
		"keyless": single + "check: {key: ['header:X-Absent']}",
	} {
		h.mustPut(t, name, doc)
	}
	for _, who := range []string{"node", "edge"} {
		_, err := h.admin.EditOverrides(t.Context(), "one", api.OverrideEdit{Put: []api.Override{
			{Key: who + "-allow", Action: "allow"}, {Key: who + "-deny", Action: "deny"},
			{Key: who + "-ban", Action: "allow"}, {Key: who + "-b*", Action: "ban"},
			{Key: who + "-limits", Limits: []api.Limit{{Rate: 1, Per: api.Duration(3600e9), Burst: 7}}},
		}})
		testutil.Must(t, err)
	}
	want, got := h.play(t, "node"), startEdge(t, h.url, edge.Config{}).play(t, "edge")
	for i := range want {
		if want, got := withoutDifferences(want[i], "node"), withoutDifferences(got[i], "edge"); got != want {
			t.Errorf("the node and the edge differ:\n%s\n%s", want, got)
		}
	}
}

func TestAnEdgeFollowsTheEditsOfAPolicy(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	e := startEdge(t, h.url, edge.Config{})
	check := func(header string) response { return e.send(t, "GET /v1/check/web", header+": k") }
	awaitAllowed := func(header string) {
		testutil.Eventually(t, "the key is in "+header, func() bool { return check(header).status == http.StatusOK })
	}
	const limits = "limits: [{rate: 100000, per: 1s}]\n"
	testutil.Equal(t, "before the policy exists", check("X-Old").status, http.StatusNotFound)
	h.mustPut(t, "web", limits+"check: {key: ['header:X-Old']}")
	awaitAllowed("X-Old")

	// These checks find no key, so no decision tells the edge about the edit.
	h.mustPut(t, "web", limits+"check: {key: ['header:X-New']}")
	awaitAllowed("X-New")
	testutil.Equal(t, "with the old header", check("X-Old").status, http.StatusForbidden)

	h.mustPut(t, "web", limits+"headers: [x-ratelimit]")
	testutil.Eventually(t, "takes have the older headers", func() bool {
		return e.send(t, take("web")).header.Get("X-RateLimit-Limit") == "100000"
	})
	testutil.Must(t, h.admin.DeletePolicy(t.Context(), "web"))
	testutil.Equal(t, "after the policy is deleted", check("X-New").status, http.StatusNotFound)
}

func TestOnlyTakesWithoutAnExactIDUseLeases(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "busy", "{mode: auto, hot_keys: [k], limits: [{rate: 100000, per: 1s}], headers: [x-ratelimit]}")
	e := startEdge(t, h.url, edge.Config{})
	e.await(t, take("busy"), `"source":"lease"`)
	e.await(t, `POST /v1/take {"policy":"busy","key":"k","request_id":"disposable:1"}`, `"source":"lease"`)
	testutil.Equal(t, "the header", e.send(t, take("busy")).header.Get("X-RateLimit-Limit"), "100000")
	const exact = `POST /v1/take {"policy":"busy","key":"k","request_id":"1"}`
	e.want(t, exact, http.StatusOK, `"source":"store"`, `"duplicate":false`)
	startEdge(t, h.url, edge.Config{}).want(t, exact, http.StatusOK, `"duplicate":true`)
	e.want(t, "GET /metrics", http.StatusOK, `rlstore_decisions_total{policy="busy",result="allowed",source="lease"}`)
	e.want(t, "GET /metrics", http.StatusOK, `rlstore_operations_failed_total{code="disk-full"} 0`)
}
