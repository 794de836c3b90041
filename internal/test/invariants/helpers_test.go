package invariants

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/limiter/usage"
	"github.com/rlstore/rlstore/observe/events"
)

// All windows last an hour. They are numbered from 0, which begins at start.
const window = time.Hour

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// store is a node in memory with its HTTP API. Its clock only moves in advance.
type store struct {
	t        testing.TB
	node     *memnode.Node
	handler  http.Handler
	now      time.Time
	grants   int
	warnings []api.Event
}

func newStore(t testing.TB, format uint8) *store {
	s := &store{t: t, now: start}
	now, logger := func() time.Time { return s.now }, slog.New(slog.DiscardHandler)
	node, err := memnode.New(memnode.Config{
		Shards: 1, Now: now, Format: format, OnWarning: func(e api.Event) { s.warnings = append(s.warnings, e) },
	})
	testutil.Must(t, err)
	l := limiter.New(limiter.Config{
		Catalog: node, Shards: node, Logger: logger, TimeOfDay: func() int64 { return s.now.UnixNano() },
	})
	t.Cleanup(l.Close)
	s.node, s.handler = node, httpapi.New(httpapi.Config{
		Limiter: l, Catalog: node, Now: now, Cluster: node.Cluster, Guard: guard.New(node, nil), Logger: logger,
		Usage: usage.NewReporter(node, l.CollectSpent), Events: events.NewFeed(), Metrics: prometheus.NewRegistry(),
	})
	return s
}

func (s *store) advance(d time.Duration) {
	s.now = s.now.Add(d)
	s.node.Tick()
}

func windowAt(t time.Time) int { return int(t.Sub(start) / window) }

// try sends a request such as "POST /v1/take". It returns the response, or else the problem.
func try[T any](s *store, route string, body any) (response T, problem *api.Problem) {
	s.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	var text []byte
	if body != nil {
		var err error
		text, err = json.Marshal(body)
		testutil.Must(s.t, err)
	}
	r, err := http.NewRequest(method, "http://localhost"+path, bytes.NewReader(text))
	testutil.Must(s.t, err)
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, r)
	switch {
	case w.Code >= http.StatusInternalServerError:
		s.t.Fatalf("%s %s: %s", route, text, w.Body)
	case w.Code >= http.StatusBadRequest:
		testutil.Must(s.t, json.Unmarshal(w.Body.Bytes(), &problem))
	case w.Body.Len() > 0:
		testutil.Must(s.t, json.Unmarshal(w.Body.Bytes(), &response))
	}
	return response, problem
}

// call is like try, but a problem ends the test.
func call[T any](s *store, route string, body any) T {
	s.t.Helper()
	response, problem := try[T](s, route, body)
	if problem != nil {
		s.t.Fatalf("%s %s: %v", route, asJSON(body), problem)
	}
	return response
}

func asJSON(v any) string {
	text, _ := json.Marshal(v) // the wire types can't fail
	return string(text)
}

// object is a JSON object.
type object = map[string]any

// with returns a copy of o with more fields, as pairs of a name and a value.
func with(o object, fields ...any) object {
	all := maps.Clone(o)
	for pair := range slices.Chunk(fields, 2) {
		all[pair[0].(string)] = pair[1]
	}
	return all
}

// bill returns the limit that the tests bill by, with more fields.
func bill(allowance int64, fields ...any) object {
	return with(object{"name": "bill", "algorithm": "fixed_window", "rate": allowance, "per": "1h", "keep": 100}, fields...)
}

func prepaid(allowance int64, fields ...any) object {
	return with(bill(allowance, "credits", true), fields...)
}

// burst returns a token bucket that gains a token each second.
func burst(size int64) object { return object{"name": "burst", "rate": 1, "per": "1s", "burst": size} }

func limits(all ...object) object { return object{"limits": all} }

// account is one key of one policy.
type account struct {
	*store
	api.Budget
}

func (s *store) account(policy, key string) account {
	return account{s, api.Budget{Policy: policy, Key: key}}
}

func (a account) String() string { return a.Policy + "=" + a.Key }

// request returns a body that names the account, with more fields.
func (a account) request(fields ...any) object {
	return with(object{"policy": a.Policy, "key": a.Key}, fields...)
}

func (a account) putPolicy(doc object, fields ...any) {
	a.t.Helper()
	call[any](a.store, "PUT /v1/policies/"+a.Policy+"?force=true", with(with(doc, "name", a.Policy), fields...))
}

func (a account) override(fields ...any) {
	a.t.Helper()
	call[any](a.store, "PUT /v1/policies/"+a.Policy+"/overrides?force=true", with(object{"key": a.Key}, fields...))
}

// beforeFinalizing returns the same account in a new store of format 10.
func (a account) beforeFinalizing() account { return newStore(a.t, 10).account(a.Policy, a.Key) }

// putList stores a list that replaces all limits of the key, as versions up to 0.16.0 did. Such lists outlive format
// 10.
func (a account) putList(list []object) {
	a.t.Helper()
	parsed, errs := policydoc.Parse([]byte(asJSON(limits(withKeep(list)...))), a.Policy)
	if len(errs) > 0 || formats.Terms.In(a.node.ActiveFormat()) {
		a.t.Fatalf("format %d can't store the list %s: %v", a.node.ActiveFormat(), asJSON(list), errs)
	}
	put := &catalogfsm.PutOverride{Policy: a.Policy, Override: api.Override{Key: a.Key, Limits: parsed.Limits}}
	a.change(catalogfsm.Command{PutOverride: put})
}

// withKeep adds the keep that limits with overage would inherit.
func withKeep(list []object) []object {
	list = slices.Clone(list)
	for i, l := range list {
		if l["overage"] == true {
			list[i] = with(l, "keep", 100)
		}
	}
	return list
}

func (s *store) change(cmd catalogfsm.Command) catalogfsm.Result {
	s.t.Helper()
	res, err := s.node.Change(cmd)
	testutil.Must(s.t, err)
	return res
}

func (a account) removeOverride() {
	a.t.Helper()
	call[any](a.store, "DELETE /v1/policies/"+a.Policy+"/overrides?key="+url.QueryEscape(a.Key), nil)
}

// removeAllOverrides removes the key's override, and all that lies beneath it.
func (a account) removeAllOverrides() {
	a.t.Helper()
	call[any](a.store, "DELETE "+a.overrides()+"?kind=plan&key="+url.QueryEscape(a.Key), nil)
}

// grant adds credits, and returns the id of the grant.
func (a account) grant(amount int64, fields ...any) string {
	a.t.Helper()
	a.grants++
	id := fmt.Sprint("pay_", a.grants)
	call[any](a.store, "POST /v1/credits", with(a.request("id", id, "amount", amount), fields...))
	return id
}

func (a account) void(id string) {
	a.t.Helper()
	call[any](a.store, "POST /v1/credits/void", a.request("id", id))
}

func (a account) decide(cost int64, fields ...any) api.Decision {
	a.t.Helper()
	return call[api.Decision](a.store, "POST /v1/take", with(a.request("cost", cost), fields...))
}

// take makes a take that must be allowed, and returns its receipt.
func (a account) take(cost int64, fields ...any) string {
	a.t.Helper()
	d := a.decide(cost, fields...)
	if !d.Allowed {
		a.t.Fatalf("a take of %d was denied: %s", cost, asJSON(d))
	}
	return d.Receipt
}

// deny makes a take that must be denied, and returns its receipt.
func (a account) deny(cost int64, fields ...any) string {
	a.t.Helper()
	d := a.decide(cost, fields...)
	if d.Allowed {
		a.t.Fatalf("a take of %d was allowed: %s", cost, asJSON(d))
	}
	return d.Receipt
}

// overdraw makes an overdraw that must be denied, and returns its receipt.
func (a account) overdraw(cost int64, fields ...any) string {
	a.t.Helper()
	return a.deny(cost, append(fields, "overdraw", true)...)
}

func (a account) refund(fields ...any) api.RefundResponse {
	a.t.Helper()
	return call[api.RefundResponse](a.store, "POST /v1/refund", a.request(fields...))
}

// reserve makes a reservation that must be allowed, and returns its id.
func (a account) reserve(cost int64, fields ...any) string {
	a.t.Helper()
	body := with(a.request("cost", cost, "ttl", "24h"), fields...)
	r := call[api.ReservationResponse](a.store, "POST /v1/reservations", body)
	if !r.Allowed {
		a.t.Fatalf("a reservation of %d was denied: %s", cost, asJSON(r))
	}
	return r.ReservationID
}

// settled is the response to a commit.
type settled struct {
	Committed int64  `json:"committed"`
	Receipt   string `json:"receipt"`
}

// commit returns the receipt.
func (s *store) commit(id string, cost int64) string {
	s.t.Helper()
	return call[settled](s, "POST /v1/reservations/"+id+"/commit", object{"cost": cost}).Receipt
}

func (a account) importUsage(used int64) {
	a.t.Helper()
	rows := []api.UsageRow{{Key: a.Key, LimitName: "bill", Used: used}}
	result := call[api.UsageImportResult](a.store, "POST /v1/usage", api.UsageImport{Policy: a.Policy, Usage: rows})
	testutil.Equal(a.t, "the errors of an import", asJSON(result.Errors), "[]")
}

func (a account) query() string { return "?policy=" + a.Policy + "&key=" + url.QueryEscape(a.Key) }

func (a account) credits() api.CreditList {
	a.t.Helper()
	return call[api.CreditList](a.store, "GET /v1/credits"+a.query(), nil)
}

// row is a row of usage.
type row struct {
	window                                 int
	used, included, credits, owed, overage int64
}

func (r row) parts() int64 { return r.included + r.credits + r.owed + r.overage }

// rows returns the rows of all windows, oldest first.
func (a account) rows() (rows []row) {
	a.t.Helper()
	for _, u := range call[api.UsageList](a.store, "GET /v1/usage"+a.query()+"&window=all", nil).Usage {
		if u.WindowStart != nil {
			rows = append(rows, row{windowAt(*u.WindowStart), u.Used, u.Included, u.FromCredits, u.Owed, u.Overage})
		}
	}
	slices.SortFunc(rows, func(a, b row) int { return a.window - b.window })
	return rows
}

// wantRows compares all rows. It fills in their used.
func (a account) wantRows(want ...row) {
	a.t.Helper()
	for i := range want {
		want[i].used = want[i].parts()
	}
	if got := a.rows(); !slices.Equal(got, want) {
		a.t.Errorf("the rows of %s are\n%+v, want\n%+v", a, got, want)
	}
}

func (a account) wantCredits(balance, debt int64) {
	a.t.Helper()
	list := a.credits()
	testutil.Equal(a.t, "the balance and the debt", [2]int64{list.Balance, list.Debt}, [2]int64{balance, debt})
}

// wantRemaining compares what remains of each grant, oldest first.
func (a account) wantRemaining(want ...int64) {
	a.t.Helper()
	var got []int64
	for _, g := range a.credits().Grants {
		got = append(got, g.Remaining)
	}
	testutil.Equal(a.t, "what remains of the grants", fmt.Sprint(got), fmt.Sprint(want))
}

// wantLeft compares the remaining of the first limit, which includes credits.
func (a account) wantLeft(want int64, fields ...any) {
	a.t.Helper()
	testutil.Equal(a.t, "the tokens left", a.left(fields...), want)
}

func (a account) left(fields ...any) int64 {
	a.t.Helper()
	return call[api.PeekResponse](a.store, "POST /v1/peek", a.request(fields...)).Limits[0].Remaining
}

// madeUpReceipts returns what somebody who knows the layout of receipts, but not the secret, can make for a take at a time.
func (a account) madeUpReceipts(at time.Time, cost int64) (receipts []string) {
	for _, source := range []wire.Source{wire.FromStore, wire.FromLease, wire.FromSoft} {
		c := wire.Charge{Source: source, Charged: true, Recorded: true, At: at.UnixNano(), Cost: cost}
		receipts = append(receipts, c.Receipt(a.Policy, a.Key).Text())

		sealed, _ := c.Sealed(nil, a.Policy, a.Key, &wire.Seal{Serial: 1, Minutes: 10_000}, guess{})
		receipts = append(receipts, sealed.Text())

		c.Draws = []wire.Draw{{Grant: 1, Tokens: cost}}
		receipts = append(receipts, c.Receipt(a.Policy, a.Key).Text())
	}
	return receipts
}

// tryRefund sends a refund with a receipt that the shard may reject.
func (a account) tryRefund(receipt string) {
	a.t.Helper()
	if _, problem := try[any](a.store, "POST /v1/refund", a.request("receipt", receipt)); problem != nil {
		testutil.Equal(a.t, "the problem with the receipt", problem.Code, api.InvalidRequest)
	}
}

// guess signs without knowing the secret.
type guess struct{}

func (guess) Sign(message []byte) uint64 { return api.Hash(string(message)) }
