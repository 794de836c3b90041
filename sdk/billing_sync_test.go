//go:build check

package sdk

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// syncServer runs sync for each request, with the store's time of day. Its two clients stand for two servers.
const syncServer = `import { createServer } from "node:http";
import { Client } from "rlstore";
import { sync } from "./sync.mjs";
const [storeUrl, billingUrl, port] = process.argv.slice(2);
const clients = [0, 1].map(() => new Client({ endpoints: [storeUrl], timeoutMs: 60_000 }));
const billing = {
  async subscription() {
    const s = await (await fetch(billingUrl)).json();
    return s && { ...s, periodEnd: new Date(s.periodEnd) };
  },
};
createServer(async ({ url }, response) => {
  const [, server, customer, now] = url.split("/");
  Date.now = () => Number(now);
  response.end(await sync(clients[server], billing, customer).then(() => "done", String));
}).listen(port, "127.0.0.1");
`

// Repeating sync for an unchanged subscription, at any time, changes nothing, so support's boosts, trials and bans
// survive it. Events come twice, late and concurrently, and each must leave the customer with the current subscription.
func TestRepeatingTheBillingSyncChangesNothing(t *testing.T) {
	needNodePackage(t)
	testutil.DependOn(t, exampleDir)
	seed := testutil.Seed(t)
	page := &guide{t: t, page: testutil.ReadFile(t, "../docs/sell-an-api.md")}
	for name, c := range map[string]struct {
		code, yaml string
		policies   []string // those with plans; the first has the monthly quota
	}{
		"the guide": {
			page.blocks("js", "// sync.mjs"), page.blocks("yaml", "# saas.yaml"), []string{"per-customer", "per-key"},
		},
		"the example": {
			testutil.ReadFile(t, exampleDir+"sync.mjs"), testutil.ReadFile(t, exampleDir+"policies.yaml"),
			[]string{"org"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := startSyncRig(t, c.code, c.yaml, c.policies)
			for round := range testutil.SoakRounds(10, 100) {
				h := &billingHistory{syncRig: r, Rand: rand.New(rand.NewPCG(seed, round)), customer: fmt.Sprint("c", round)}
				h.run()
			}
		})
	}
}

// syncRig has a store with a test clock, a mock billing service, and a Node.js process that runs sync.
type syncRig struct {
	t        *testing.T
	store    *rltest.Store
	client   *client.Client
	billing  billingService
	policies []string
	url      string

	deniedPermits atomic.Int64
}

func startSyncRig(t *testing.T, code, yaml string, policies []string) *syncRig {
	r := &syncRig{t: t, store: rltest.New(t, yaml), policies: policies}
	r.client = r.store.Client()
	store, billing := httptest.NewServer(http.HandlerFunc(r.serveStore)), httptest.NewServer(&r.billing)
	t.Cleanup(store.Close)
	t.Cleanup(billing.Close)

	g := &guide{t: t, dir: t.TempDir()}
	sdk, err := filepath.Abs("node")
	testutil.Must(t, err)
	testutil.Must(t, os.Mkdir(filepath.Join(g.dir, "node_modules"), 0o700))
	testutil.Must(t, os.Symlink(sdk, filepath.Join(g.dir, "node_modules/rlstore")))
	g.write("sync.mjs", code)
	r.url = g.serve("node", g.write("server.mjs", syncServer), store.URL, billing.URL)
	return r
}

func (r *syncRig) serveStore(w http.ResponseWriter, req *http.Request) {
	response := httptest.NewRecorder()
	r.store.ServeHTTP(response, req)
	if req.URL.Path == "/v1/permits" && bytes.Contains(response.Body.Bytes(), []byte(`"allowed":false`)) {
		r.deniedPermits.Add(1)
	}
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	w.Write(response.Body.Bytes())
}

// billingHistory is the life of one customer.
type billingHistory struct {
	*syncRig
	*rand.Rand
	customer string

	subscription
	synced subscription // as of the last sync
	story  []string
}

func (h *billingHistory) run() {
	defer func() {
		if h.t.Failed() {
			h.t.Fatalf("the history of %s:\n%s", h.customer, strings.Join(h.story, "\n"))
		}
	}()
	h.billing.publish(h.subscription)
	for _, policy := range h.policies {
		testutil.Must(h.t, h.client.SetTagPlan(h.t.Context(), policy, h.customer, "free", 0))
	}
	steps := []func(){
		h.changeSubscription, h.changeSubscription, h.passTime, h.passTime, h.passTime, h.getSupport, h.getSupport,
		h.useQuota, h.deliverEvent, h.deliverEvent, h.deliverEvent, h.deliverEvent, h.deliverEvent,
	}
	for i := 0; i < 100 && !h.t.Failed(); i++ {
		if i%40 == 10 {
			h.overlapEvents()
		}
		oneOf(h, steps...)()
	}
}

func oneOf[T any](h *billingHistory, choices ...T) T { return choices[h.IntN(len(choices))] }

func (h *billingHistory) note(format string, args ...any) {
	h.story = append(h.story, h.store.Now().Format("2006-01-02 15:04:05 ")+fmt.Sprintf(format, args...))
}

func (h *billingHistory) publish() {
	h.note("the subscription is %s on %s until %s, then %q", h.Status, h.Plan, h.PeriodEnd.Format(time.DateTime),
		h.NextPlan)
	h.billing.publish(h.subscription)
}

const aDay = 24 * time.Hour

func (h *billingHistory) changeSubscription() {
	other := map[string]string{"starter": "pro", "pro": "starter"}[h.Plan]
	switch choice := h.IntN(6); {
	case h.isUnpaid():
		h.Status = oneOf(h, "active", "active", "canceled")
	case !h.isLive():
		h.subscription = newSubscription(oneOf(h, "starter", "pro"), h.store.Now(), oneOf(h, 0, 0, 14*aDay))
	case choice < 2:
		h.Plan, h.NextPlan = other, ""
	case choice < 5:
		h.NextPlan = oneOf(h, other, other, "free", "")
	default:
		h.Status, h.NextPlan = "canceled", ""
	}
	h.publish()
}

// passTime often stops between the renewal at midnight and the end of the paid period, or soon after both.
func (h *billingHistory) passTime() {
	upTo := func(d time.Duration) time.Duration {
		return time.Duration(h.Int64N(int64(d/time.Second)+1)) * time.Second
	}
	now, midnight := h.store.Now(), h.PeriodEnd.Truncate(aDay)
	to := oneOf(h, now.Add(upTo(2*aDay)), now.Add(upTo(9*aDay)), midnight.Add(upTo(h.PeriodEnd.Sub(midnight))),
		h.PeriodEnd.Add(upTo(time.Hour)))
	h.store.Advance(max(time.Second, to.Sub(now)))
	if isServiceLate := h.IntN(3) == 0; isServiceLate {
		return
	}
	for (h.isLive() || h.isUnpaid()) && !h.PeriodEnd.After(h.store.Now()) {
		h.renew(h.IntN(3) > 0)
		h.publish()
	}
}

func (h *billingHistory) getSupport() {
	policy := oneOf(h, h.policies...)
	raised := []api.Limit{{Name: h.explain(policy).Limits[0].Name, Rate: 200_000 + h.Int64N(1000)}}
	ttl := api.Duration(time.Duration(1+h.IntN(20)) * aDay)
	o := oneOf(h, api.Override{Limits: raised, TTL: ttl}, api.Override{Limits: raised},
		api.Override{Plan: "pro", TTL: ttl}, api.Override{Action: api.ActionBan, TTL: ttl / 4})
	o.Key = "{" + h.customer + "}*"
	h.note("support gives %s%s%v for %s in %s", o.Action, o.Plan, o.Limits, o.TTL, policy)
	meetsDeny := h.synced.isUnpaid() && policy == h.policies[0] && o.Action == ""
	if isBoost := o.Limits != nil && o.TTL != 0; meetsDeny && !isBoost && !h.hasPaidTerms() {
		meetsDeny, h.synced = false, subscription{} // the write lifts the deny until the next sync
	}
	_, err := h.client.PutOverride(h.t.Context(), policy, o)
	if meetsDeny {
		testutil.Contains(h.t, "support's write during a suspension", fmt.Sprint(err), "deny")
	} else if err != nil {
		h.t.Error(err)
	}
}

// hasPaidTerms is false even for a subscriber if no sync has run since the sign-up, and support has given no contract.
func (h *billingHistory) hasPaidTerms() bool {
	s := h.states()[0]
	isContract := func(extra string) bool { return strings.HasPrefix(extra, api.KindContract) }
	return s.plan != "free" || slices.ContainsFunc(s.extras, isContract)
}

func (h *billingHistory) useQuota() {
	if left := h.explain(h.policies[0]).Limits[0].Remaining; left > 0 {
		h.note("the customer uses %d tokens", left)
		r, err := h.client.Reserve(h.t.Context(), h.policies[0], "{"+h.customer+"}", left)
		testutil.Must(h.t, err)
		if r.Allowed {
			_, err = r.Commit(h.t.Context(), left)
			testutil.Must(h.t, err)
		}
	}
}

func (h *billingHistory) explain(policy string) api.Explanation {
	x, err := h.client.Explain(h.t.Context(), policy, "{"+h.customer+"}", 1)
	testutil.Must(h.t, err)
	return x
}

// customerState is what a policy has for the customer.
type customerState struct {
	api.Explanation
	revision uint64
	plan     string
	extras   []string // trials, contracts and boosts
}

func (h *billingHistory) states() (list []customerState) {
	for _, policy := range h.policies {
		doc, err := h.client.Policy(h.t.Context(), policy)
		testutil.Must(h.t, err)
		s := customerState{Explanation: h.explain(policy), revision: doc.Revision}
		for layer := s.Override; layer != nil; layer = layer.Then {
			switch layer.Kind {
			case api.KindPlan:
				s.plan = cmp.Or(s.plan, layer.Plan)
			case api.KindTrial, api.KindContract, api.KindBoost:
				s.extras = append(s.extras, fmt.Sprint(layer.Kind, layer.Plan, layer.Limits, layer.ExpiresInMS))
			}
		}
		list = append(list, s)
	}
	return list
}

// startSync runs sync on one of two servers. The channel is closed when it has ended.
func (h *billingHistory) startSync(server int) <-chan struct{} {
	url, ended := fmt.Sprintf("%s/%d/%s/%d", h.url, server, h.customer, h.store.Now().UnixMilli()), make(chan struct{})
	go func() {
		defer close(ended)
		// Node.js may close an idle connection at any moment.
		response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(url)
		if err != nil {
			h.t.Error(err)
			return
		}
		defer response.Body.Close()
		if outcome, err := io.ReadAll(response.Body); string(outcome) != "done" {
			h.t.Errorf("sync has failed: %s, %v", outcome, err)
		}
	}()
	return ended
}

func (h *billingHistory) deliverEvent() {
	h.note("sync")
	before, isRepeat := h.states(), h.synced == h.subscription
	<-h.startSync(0)
	h.synced = h.subscription
	after := h.states()
	for i, policy := range h.policies {
		if isRepeat {
			testutil.Equal(h.t, "after a repeat, the revision of "+policy, after[i].revision, before[i].revision)
		}
		if after[i].plan == before[i].plan && !slices.Equal(after[i].extras, before[i].extras) {
			h.t.Errorf("on the same plan, %s had %v and now has %v", policy, before[i].extras, after[i].extras)
		}
		testutil.Equal(h.t, "the ban in "+policy, after[i].Ban != nil, before[i].Ban != nil)
	}
	h.checkPlans(after)
	h.checkNewPeriod(before[0], after[0])
}

// overlapEvents changes the subscription while a sync has fetched the old one, and starts another.
func (h *billingHistory) overlapEvents() {
	h.note("a sync stalls")
	fetched, release := h.billing.delayNext()
	defer release()
	first := h.startSync(0)
	select {
	case <-fetched:
	case <-first:
		h.t.Fatal("sync hasn't fetched the subscription")
	}
	h.changeSubscription()
	denied := h.deniedPermits.Load()
	second := h.startSync(1)
	testutil.Eventually(h.t, "the second sync waits or ends", func() bool {
		select {
		case <-second:
			return true
		default:
			return h.deniedPermits.Load() > denied
		}
	})
	release()
	<-first
	<-second
	h.synced = h.subscription
	h.checkPlans(h.states())
}

func (h *billingHistory) checkPlans(states []customerState) {
	quota := states[0]
	isSuspended := !quota.Passes && quota.Source == api.SourceOverride
	testutil.Equal(h.t, "the customer is suspended", isSuspended, h.isUnpaid() || quota.Ban != nil)
	if h.isUnpaid() {
		return
	}
	for i, s := range states {
		end := h.PeriodEnd
		if i == 0 { // the quota renews at midnight
			end = end.Truncate(aDay)
		}
		want := h.Plan
		if !h.isLive() {
			want = "free"
		} else if h.NextPlan != "" && !h.store.Now().Before(end) {
			want = h.NextPlan
		}
		testutil.Equal(h.t, "the plan in "+h.policies[i], s.plan, want)
	}
	if h.isLive() {
		testutil.Equal(h.t, "the billing day", quota.BillingDay, int64(h.BillingDay))
	}
}

// checkNewPeriod checks that a new subscription starts with its whole quota, even if its event is three days late.
func (h *billingHistory) checkNewPeriod(before, after customerState) {
	oldDay := max(1, before.BillingDay)
	movesDay := after.BillingDay != 0 && min(28, oldDay) != min(28, after.BillingDay) // later days may share a window
	late := h.store.Now().Sub(h.anchor.Truncate(aDay))
	if h.Status == "active" && movesDay && late < 4*aDay && after.extras == nil && after.Ban == nil {
		testutil.Equal(h.t, "what is left of the new quota", after.Limits[0].Remaining, after.Limits[0].Limit)
	}
}
