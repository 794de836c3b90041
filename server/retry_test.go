package server_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// Each case has a policy of its own, in one cluster. A request must get the same answer after the steps as a retry
// before them, through any node.
func TestRetriesKeepTheirAnswersThroughSplitsPoolsAndDeletions(t *testing.T) {
	t.Parallel()
	const (
		limits   = "limits: [{algorithm: fixed_window, rate: 1000, per: month, keep: 2}]\n"
		pool     = "pool: [{rate: 1, per: 24h, burst: 100000}]\n"
		ownPool  = "anonymous: {limits: [{rate: 1, per: 24h, burst: 1000}], " + pool + "}"
		deletion = ""
	)
	cases := map[string][]string{ // the documents of a policy
		"same":                 {limits},
		"gains":                {limits, limits + pool},
		"loses":                {limits + pool, limits},
		"gains-and-loses":      {limits, limits + pool, limits},
		"deleted":              {limits, deletion},
		"deleted-pool":         {limits + pool, deletion},
		"comes-back-with":      {limits, deletion, limits + pool},
		"comes-back-without":   {limits + pool, deletion, limits},
		"anonymous-part-gains": {limits, limits + ownPool},
		"anonymous-part-loses": {limits + ownPool, limits},
	}
	for _, shards := range []struct{ before, after int }{{1, 6}, {3, 3}} {
		t.Run(fmt.Sprint(shards.before, " to ", shards.after, " shards"), func(t *testing.T) {
			nodes := servertest.Start(t, 3, config.Config{Shards: shards.before})
			admin := servertest.Client(t, nodes[0])
			apply := func(name, doc string) {
				if doc == deletion {
					testutil.Must(t, admin.DeletePolicy(t.Context(), name))
					return
				}
				_, err := admin.PutPolicyYAML(t.Context(), name, []byte(doc), client.Force())
				testutil.Must(t, err)
			}
			apply("other", limits)
			calls, want := map[string]call{}, map[string]string{}
			for name, docs := range cases {
				apply(name, docs[0])
				maps.Copy(calls, callsWithIDs(t, name))
			}
			for name, send := range calls {
				if first := send(nodes[0], admin); !isRefused.MatchString(first) {
					want[name] = send(nodes[0], admin)
				}
			}
			if len(want) < len(calls)*2/3 {
				t.Fatalf("only %d of %d calls were decided", len(want), len(calls))
			}

			_, err := admin.Split(t.Context(), api.SplitRequest{To: shards.after})
			testutil.Must(t, err)
			testutil.Eventually(t, "the split is done", func() bool {
				status, err := admin.Cluster(t.Context())
				return err == nil && status.PendingSplits == 0
			})
			for name, docs := range cases {
				for _, doc := range docs[1:] {
					apply(name, doc)
				}
			}
			// One client knows the earlier pools, and the others know none.
			clients := []*client.Client{admin, servertest.Client(t, nodes[1]), servertest.Client(t, nodes[2])}
			for name := range want {
				for i, node := range nodes {
					if got := calls[name](node, clients[i]); got != want[name] {
						t.Errorf("%s, through node %d:\ngot  %s\nwant %s", name, i+1, got, want[name])
					}
				}
			}
		})
	}
}

// The client has no request id here, and doesn't know of the pool when it repeats its batch.
func TestAClientIsChargedOnceIfAPoolIsAddedWhileItsResponseIsLost(t *testing.T) {
	t.Parallel()
	const limits = "limits: [{algorithm: fixed_window, rate: 1000, per: month, keep: 2}]\n"
	node := servertest.Start(t, 1, config.Config{Shards: 3})[0]
	admin, network := servertest.Client(t, node), new(lossyNetwork)
	c := servertest.Client(t, node, client.WithHTTPClient(&http.Client{Transport: network}))
	for i := range 6 { // so that some pools are in another shard than the key
		name := fmt.Sprint("p", i)
		put := func(doc string) {
			_, err := admin.PutPolicyYAML(t.Context(), name, []byte(doc), client.Force())
			testutil.Must(t, err)
		}
		put(limits)
		network.insteadOfResponse.Store(new(func() { put(limits + "pool: [{rate: 1000, per: 1h}]") }))
		_, err := c.Take(t.Context(), name, "k", 7)
		testutil.Must(t, err)
		list, err := admin.Usage(t.Context(), api.UsageQuery{Policy: name})
		testutil.Must(t, err)
		testutil.Equal(t, "the usage of "+name, list.Usage[0].Used, 7)
		testutil.Equal(t, "a response was lost", network.insteadOfResponse.Load() == nil, true)
	}
}

// lossyNetwork can lose the response to one batch. It allows no streams.
type lossyNetwork struct{ insteadOfResponse atomic.Pointer[func()] }

func (n *lossyNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil || r.Method != http.MethodPost {
		return resp, err
	}
	resp.Header.Del("Upgrade")
	if instead := n.insteadOfResponse.Swap(nil); instead != nil {
		resp.Body.Close()
		(*instead)()
		return nil, io.ErrUnexpectedEOF
	}
	return resp, nil
}

// call sends a request to a node or through a client, and describes the answer.
type call func(*server.Server, *client.Client) string

// callsWithIDs returns all kinds of requests with ids for a policy.
func callsWithIDs(t *testing.T, policy string) map[string]call {
	calls, lastID := map[string]call{}, 0
	take := func(policy, key string) api.TakeRequest {
		lastID++
		return api.TakeRequest{Policy: policy, Key: key, RequestID: fmt.Sprint(policy, "-", key, "-", lastID)}
	}
	for n := range 3 { // so that the keys are in several shards
		a, b, tagged := fmt.Sprint(policy, "-a", n), fmt.Sprint(policy, "-b", n), fmt.Sprint("{", policy, n, "}")
		add := func(name string, c call) { calls[fmt.Sprint(policy, ": ", name, " ", n)] = c }
		anonymous, withoutID := take(policy, a), api.TakeRequest{Policy: policy, Key: b}
		anonymous.Anonymous = true
		add("a take", post(t, "take", take(policy, a)))
		add("an anonymous take", post(t, "take", anonymous))
		add("a refund", post(t, "refund", take(policy, "nobody"+a)))
		add("a reservation", post(t, "reservations", take(policy, a)))
		for name, policies := range map[string][2]string{"own": {policy, "other"}, "further": {"other", policy}} {
			both := func() api.TakeRequest {
				request := take(policies[0], tagged+"user")
				request.Also = []api.Budget{{Policy: policies[1], Key: tagged}}
				return request
			}
			add("a take with it as the "+name+" budget", post(t, "take", both()))
			add("an atomic batch with it as the "+name+" budget", post(t, "take/batch", api.BatchRequest{
				Atomic: true, Requests: []api.TakeRequest{take("other", tagged), both()},
			}))
		}
		add("a take in Go", takeBatch(t, nil, take(policy, a)))
		add("an atomic batch with one id", post(t, "take/batch", api.BatchRequest{
			Atomic: true, Requests: []api.TakeRequest{{Policy: "other", Key: b}, take("other", a)},
		}))
		if policy == "gains" || policy == "loses" { // a take without an id can't name a deleted policy
			add("an atomic batch whose first take has no id", post(t, "take/batch", api.BatchRequest{
				Atomic: true, Requests: []api.TakeRequest{withoutID, take(policy, a)},
			}))
		}
		for name, takes := range map[string]func() []api.TakeRequest{
			"of one policy":     func() []api.TakeRequest { return []api.TakeRequest{take(policy, a), take(policy, b)} },
			"before another":    func() []api.TakeRequest { return []api.TakeRequest{take(policy, tagged), take("other", tagged)} },
			"after another":     func() []api.TakeRequest { return []api.TakeRequest{take("other", tagged), take(policy, tagged)} },
			"with the same key": func() []api.TakeRequest { return []api.TakeRequest{take(policy, a), take(policy, a)} },
		} {
			add("a batch "+name, post(t, "take/batch", api.BatchRequest{Requests: takes()}))
			add("an atomic batch "+name, post(t, "take/batch", api.BatchRequest{Atomic: true, Requests: takes()}))
			add("a batch in Go "+name, takeBatch(t, nil, takes()...))
			add("an atomic batch in Go "+name, takeBatch(t, []client.BatchOption{client.Atomic()}, takes()...))
		}
	}
	return calls
}

var (
	idOfTheCall = regexp.MustCompile(`"request_id":"\w{32}"`)
	isRefused   = regexp.MustCompile(`cross-shard|has a pool`) // some calls don't suit some policies
)

func post(t *testing.T, path string, request any) call {
	body, err := json.Marshal(request)
	testutil.Must(t, err)
	return func(node *server.Server, _ *client.Client) string {
		resp, err := http.Post(node.HTTPURL()+"/v1/"+path, api.MediaJSON, bytes.NewReader(body))
		testutil.Must(t, err)
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		testutil.Must(t, err)
		return idOfTheCall.ReplaceAllString(string(answer), "")
	}
}

func takeBatch(t *testing.T, opts []client.BatchOption, takes ...api.TakeRequest) call {
	var requests []client.Request
	for _, take := range takes {
		requests = append(requests, client.Request{Policy: take.Policy, Key: take.Key, RequestID: take.RequestID})
	}
	return func(_ *server.Server, c *client.Client) (text string) {
		results, err := c.TakeBatch(t.Context(), requests, opts...)
		if err != nil {
			return string(api.AsProblem(err).Code)
		}
		for _, r := range results {
			text += fmt.Sprintln(r.Err, r.Allowed, r.Duplicate, r.Remaining, r.Commit, r.Receipt)
		}
		return text
	}
}
