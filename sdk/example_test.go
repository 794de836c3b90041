//go:build check

package sdk

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	exampleDir    = "../examples/sell-an-api/"
	webhookSecret = "whsec_dGhlLXNlY3JldC1vZi10aGUtc2RrLXRlc3Rz"
)

func TestTheExampleSellsAnAPIWhileANodeIsKilled(t *testing.T) {
	s := startShop(t)

	// The free plan has 1,000 tokens. A short prompt reserves 100 for its answer, but pays less.
	s.ask("ann", 50, false, 200, `"tokens":100`)
	s.ask("bob", 600, true, 200, `"tokens":700`)
	s.awaitEmail("80% of your 1000 tokens")
	s.ask("eve", 101, false, 429, "your org limit")
	s.awaitEmail("100% of your 1000 tokens")
	s.wantAccount("eve", "Plan: free", "eve: 50000\n", "blue: 80000\n", "acme: 200, including 0 credits")

	s.changePlan("starter")
	s.wantAccount("ann", "Plan: starter", "ann: 49900\n", "red: 79200\n", "acme: 9200,")
	const payment = `{"id":"pay_1","tokens":1000}`
	s.want("billing", "POST /billing/acme/payments", payment, 200, `"balance":1000`)

	// Of the five requests that may run at once, batch jobs get four.
	for i := range 4 {
		job := map[string]any{"policy": "org", "key": "{acme}", "cost": 25, "ttl": "1h", "request_id": fmt.Sprint("job", i)}
		s.cluster.must(t, "POST", "/v1/reservations", job, nil)
	}
	s.ask("eve", 50, true, 429, "your org limit")
	s.ask("eve", 50, false, 200, `"tokens":100`)

	// The leader of the organization's shard dies while three users spend 9,000 tokens.
	s.changePlan("pro")
	leader := s.cluster.leader(t, "{acme}")
	var users sync.WaitGroup
	for _, user := range []string{"ann", "bob", "eve"} {
		users.Go(func() {
			for i := range 30 {
				if user == "ann" && i == 5 {
					leader.Proc.Kill()
				}
				s.ask(user, 50, false, 200, `"tokens":100`)
			}
		})
	}
	users.Wait()
	s.wantAccount("bob", "Plan: pro", "bob: 46300\n", "red: 73200\n", "acme: 91000, including 1000 credits")

	// The smaller plan is used up, so credits pay. The payment arrives again, and adds nothing.
	s.changePlan("starter")
	s.ask("ann", 300, false, 200, `"tokens":400`)
	s.want("billing", "POST /billing/acme/payments", payment, 200, `"balance":600`)
	s.ask("ann", 500, false, 200, `"tokens":600`)
	s.ask("ann", 1, false, 429, "your org limit")
	s.awaitEmail("100% of your 11000 tokens")

	s.changePlan("scale")
	s.ask("ann", 49000, false, 429, "your user limit")
	s.ask("ann", 40000, false, 200, `"tokens":40100`)
	s.ask("bob", 40000, false, 429, "your team limit")

	// The bill has only what neither a plan nor credits have covered, whatever the last plan's limit is.
	s.changePlan("metered")
	s.ask("eve", 50, false, 200, `"tokens":100`)
	s.want("billing", "GET /billing/acme/bill?window=current", "", 200,
		`{"used":51200,"included":50100,"fromCredits":1000,"owed":0,"overage":100,"extraCents":200}`)
	s.want("billing", "GET /billing/acme/bill", "", 200, `"overage":0,"extraCents":0,"endedBy":"20`)
	s.want("billing", "GET /billing/acme/bill?after=2020-01-01T00:00:00.000Z", "", 200, `"overage":0,"extraCents":0,"endedBy":"20`)

	// A ban outlasts a change of plan, and a scheduled cancellation needs no event.
	s.edit("PUT /billing/acme/ban", `{"reason":"chargeback"}`, 204, "")
	s.changePlan("pro")
	s.ask("eve", 1, false, 403, "suspended")
	s.wantAccount("eve", "Plan: pro")
	s.edit("DELETE /billing/acme/ban", "", 204, "")
	s.ask("eve", 1, false, 200, `"tokens":2`)
	testutil.EventuallyOK(t, "the cancellation is set", func() error {
		return s.subscribe(fmt.Sprintf(`{"status":"active","plan":"pro","cancel_at":%d}`, time.Now().Unix()+3))
	})
	testutil.EventuallyOK(t, "the plan ends", func() error {
		return s.try("eve", "GET /account", "", 200, "Plan: free")
	})
	testutil.EventuallyOK(t, "a payment fails", func() error { return s.subscribe(`{"status":"past_due"}`) })
	s.ask("eve", 1, false, 403, "suspended")

	s.want("nobody", "POST /ask", `{"prompt":"x"}`, 401, "API key")
	s.want("ann", "POST /ask", `{}`, 400, "prompt")
	s.want("ann", "POST /billing/acme/payments", payment, 401, "secret")
	s.want("ann", "POST /warnings", `{}`, 400, "")
	s.want("billing", "POST /billing/acme/payments", `{"id":"pay_1","tokens":1}`, 400, "request-id-reused")
	s.want("billing", "PUT /billing/acme/subscription", `{"status":"active","plan":"gold"}`, 204, "")
	s.want("billing", "POST /billing/acme/events", "", 500, "nothing was changed")
}

// A shop is the running example.
type shop struct {
	t       *testing.T
	cluster *cluster
	url     string
	log     string // the file with its output
}

func startShop(t *testing.T) *shop {
	testutil.DependOn(t, exampleDir)
	needNodePackage(t)
	dir, addr := t.TempDir(), process.FreeAddr()
	write := func(name, text string) string {
		testutil.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	c := startCluster(t, 3, false, "--webhook-secret-file="+write("secret", webhookSecret))
	s := &shop{t, c, "http://" + addr, filepath.Join(dir, "log")}
	_, port, _ := net.SplitHostPort(addr)
	env := []string{
		"RLSTORE_ENDPOINTS=" + strings.Join(c.nodes.URLs(), ","), "RLSTORE_TOKEN=" + rootToken,
		"WEBHOOK_SECRET=" + webhookSecret, "BILLING_SECRET=billing-secret", "PORT=" + port,
	}

	policies := testutil.ReadFile(t, exampleDir+"policies.yaml")
	if time.Now().UTC().Hour() == 23 { // the month must not end during the test
		policies = strings.ReplaceAll(policies, "\nlimits:", "\ntime_zone: Asia/Tokyo\nlimits:")
	}
	testutil.EventuallyOK(t, "the policies are applied", func() error {
		_, err := command(dir, env, needBinary(t), "policy", "apply", "-f", write("policies.yaml", policies))
		return err
	})
	c.must(t, "PUT", "/v1/cluster/settings", map[string]string{"webhook_url": s.url + "/warnings"}, nil)

	testutil.Must(t, os.Mkdir(filepath.Join(dir, "node_modules"), 0o700))
	for name, path := range map[string]string{"rlstore": "node", "express": "node/node_modules/express"} {
		path, err := filepath.Abs(path)
		testutil.Must(t, err)
		testutil.Must(t, os.Symlink(path, filepath.Join(dir, "node_modules", name)))
	}
	log, err := os.Create(s.log)
	testutil.Must(t, err)
	defer log.Close()
	write("sync.mts", testutil.ReadFile(t, exampleDir+"sync.mts"))
	server := exec.CommandContext(t.Context(), "node", write("server.mjs", testutil.ReadFile(t, exampleDir+"server.mjs")))
	server.Env, server.Stdout, server.Stderr = append(os.Environ(), env...), log, log
	testutil.Must(t, server.Start())
	t.Cleanup(func() {
		_ = server.Wait() // it is killed
		t.Logf("the example printed:\n%s", testutil.ReadFile(t, s.log))
	})
	testutil.Eventually(t, "the example serves", func() bool {
		return strings.Contains(testutil.ReadFile(t, s.log), "serving")
	})
	return s
}

// try sends a request with the sender's secret. It returns an error unless the response has this status and these texts.
func (s *shop) try(sender, route, body string, status int, texts ...string) error {
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequest(method, s.url+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	secret := []string{sender + "-secret"}
	req.Header = http.Header{"Content-Type": {"application/json"}, "X-Api-Key": secret, "X-Billing-Secret": secret}
	req.Close = true // Node.js may close an idle connection at any moment
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	for _, text := range texts {
		if resp.StatusCode != status || !strings.Contains(string(got), text) {
			return fmt.Errorf("%s from %s: got %d %s, want %d with %q", route, sender, resp.StatusCode, got, status, text)
		}
	}
	return err
}

func (s *shop) want(sender, route, body string, status int, text string) {
	s.t.Helper()
	if err := s.try(sender, route, body, status, text); err != nil {
		s.t.Error(err)
	}
}

func (s *shop) ask(user string, promptTokens int, batch bool, status int, text string) {
	s.t.Helper()
	s.want(user, "POST /ask", fmt.Sprintf(`{"prompt":%q,"batch":%t}`, strings.Repeat("x", promptTokens), batch), status, text)
}

func (s *shop) wantAccount(user string, texts ...string) {
	s.t.Helper()
	testutil.Must(s.t, s.try(user, "GET /account", "", 200, texts...))
}

// edit repeats a request that has failed, as a payment provider does.
func (s *shop) edit(route, body string, status int, text string) {
	testutil.EventuallyOK(s.t, route+" succeeds", func() error { return s.try("billing", route, body, status, text) })
}

// subscribe changes the subscription in the example's billing service, and sends an event.
func (s *shop) subscribe(subscription string) error {
	s.want("billing", "PUT /billing/acme/subscription", subscription, 204, "")
	return s.try("billing", "POST /billing/acme/events", "", 204, "")
}

func (s *shop) changePlan(plan string) {
	subscription := fmt.Sprintf(`{"status":"active","plan":%q}`, plan)
	testutil.EventuallyOK(s.t, "the plan is "+plan, func() error { return s.subscribe(subscription) })
}

func (s *shop) awaitEmail(text string) {
	email := regexp.MustCompile(`(?m)^email \S+ to \{acme\}: You have reached ` + text)
	testutil.Eventually(s.t, "an email says "+text, func() bool { return email.MatchString(testutil.ReadFile(s.t, s.log)) })
}
