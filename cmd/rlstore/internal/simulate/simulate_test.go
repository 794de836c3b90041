package simulate

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/accesslog"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func mustRun(t testing.TB, policies string, fields accesslog.Fields, files ...string) *Report {
	docs, errs := policydoc.ParseAll([]byte(policies))
	if errs != nil {
		t.Fatal(errs)
	}
	var candidates []Candidate
	for _, d := range docs {
		candidates = append(candidates, Candidate{Doc: d})
	}
	log := &accesslog.Log{Fields: fields}
	defer log.Close()
	for _, text := range files {
		testutil.Must(t, log.Read("log", strings.NewReader(text)))
	}
	testutil.Must(t, log.Flush())
	report, err := Run(log, candidates, func(int64) {})
	testutil.Must(t, err)
	return report
}

const everyFeature = `
name: calendar
time_zone: Europe/Berlin
limits:
  - {name: fast, rate: 1, per: 10s, burst: 4}
  - {name: monthly, algorithm: fixed_window, rate: 40, per: month}
---
name: public
limits: [{algorithm: sliding_window, rate: 9, per: 1m}]
anonymous: {limits: [{rate: 5, per: 1m}], pool: [{rate: 8, per: 1m}]}
---
name: first-use
limits: [{algorithm: first_use_window, rate: 9, per: 70s}]
---
name: blocks
limits: [{rate: 12, per: 1m}]
block_for: [20s, 2m]
---
name: shadow-limit
limits: [{name: old, rate: 12, per: 1m}, {name: new, rate: 6, per: 1m, enforcement: shadow}]
---
name: shadow
limits: [{rate: 6, per: 1m}]
enforcement: shadow
`

func TestRltestMakesTheSameDecisions(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	keys := []string{"ann", "bob", "vip:1", "192.0.2.1", "192.0.2.2", "10.0.0.1"}
	// Ten minutes before a month ends in Berlin, in summer time, years ago.
	store := rltest.New(t, everyFeature, rltest.At(time.Date(2019, 6, 30, 21, 50, 0, 0, time.UTC)))
	c := store.Client()

	type outcome struct {
		byKey, byLimit map[string]int64
		times          []int64
	}
	want := map[string]*outcome{}
	docs, _ := policydoc.ParseAll([]byte(everyFeature))
	for _, d := range docs {
		want[d.Policy.Name] = &outcome{byKey: map[string]int64{}, byLimit: map[string]int64{}}
	}
	var moments []string
	for range 300 {
		store.Advance(time.Duration(1+random.IntN(8000)) * time.Millisecond)
		lines := ""
		for range 1 + random.IntN(3) {
			key, cost := keys[random.IntN(len(keys))], 1+random.Int64N(5)
			lines += fmt.Sprintf("%d,%s,%d\n", store.Now().UnixMilli(), key, cost)
			var opts []client.TakeOption
			if strings.Contains(key, ".") {
				opts = append(opts, client.Anonymous())
			}
			for name, o := range want {
				d, err := c.Take(t.Context(), name, key, cost, opts...)
				if p, ok := errors.AsType[*api.Problem](err); !ok || p.Code != api.CostExceedsBurst {
					testutil.Must(t, err)
				}
				if !d.Allowed || d.Shadowed {
					o.byKey[key]++
					o.times = append(o.times, store.Now().UnixNano())
				}
				if d.ShadowedBy != "" {
					o.byLimit[d.ShadowedBy]++
				}
			}
		}
		moments = append(moments, lines)
	}
	random.Shuffle(len(moments), func(i, j int) { moments[i], moments[j] = moments[j], moments[i] })
	const header = "time,key,cost\n"
	report := mustRun(t, everyFeature, accesslog.Fields{Cost: "cost"},
		header+strings.Join(moments[:100], ""), header+strings.Join(moments[100:], ""))

	for _, p := range report.Policies {
		o, byKey, chart := want[p.Name], map[string]int64{}, make([]int64, len(p.Chart))
		for _, k := range p.Top {
			byKey[k.Key] = k.Denied
		}
		for _, ns := range o.times {
			report.Chart.count(chart, ns)
		}
		if p.Denied == 0 || p.Denied != int64(len(o.times)) || !maps.Equal(byKey, o.byKey) ||
			!slices.Equal(p.Chart, chart) {
			t.Errorf("%s denied %v at %v, but rltest denied %v at %v", p.Name, byKey, p.Chart, o.byKey, chart)
		}
		for name, n := range o.byLimit {
			if !slices.Contains(p.Limits, LimitReport{Limit{Name: name, Shadow: true}, n}) {
				t.Errorf("%s has the limits %+v, but in rltest, %s shadowed %d takes", p.Name, p.Limits, name, n)
			}
		}
	}
}

func TestOverridesApply(t *testing.T) {
	log := "time,key\n" + strings.Repeat(
		"1769860800,ann\n1769860800,vip:1\n1769860800,10.1.2.3\n1769860800,2001:db8::1\n1769860800,bad\n", 5)
	docs, _ := policydoc.ParseAll([]byte("{name: api, limits: [{rate: 1, per: 1s}]}"))
	more := slices.Clone(docs[0].Policy.Limits)
	more[0].Burst = 3
	docs[0].Overrides = []api.Override{
		{Key: "vip:*", Limits: more}, {Key: "bad", Action: api.ActionDeny},
		{Network: "10.0.0.0/8", Action: api.ActionAllow}, {Network: "2001:db8::/32", Action: api.ActionAllow},
	}
	l := &accesslog.Log{}
	testutil.Must(t, l.Read("log", strings.NewReader(log)))
	report, err := Run(l, []Candidate{{Doc: docs[0]}}, func(int64) {})
	testutil.Must(t, err)
	p := report.Policies[0]
	if got := fmt.Sprint(p.Top, p.Limits[1].Name); got != "[{bad 5 5} {ann 5 4} {vip:1 5 2}](deny)" {
		t.Error(got)
	}
}

func TestTheEdgesLogIsReplayedAsTheEdgeChecksIt(t *testing.T) {
	line := func(address, more string) string {
		const text = `{"time":"2027-01-05T09:30:00Z","remote_addr":"%s","source":"edge","duration_ms":0%s}` + "\n"
		return fmt.Sprintf(text, address, more)
	}
	log := line("192.0.2.1", `,"key":"ann","policies":"site,web"`) +
		line("192.0.2.1", `,"key":"bob","policies":"site,web"`) +
		strings.Repeat(line("192.0.2.1", `,"policies":"site,web,login","denied_by":"site"`), 3) +
		line("192.0.2.2", `,"key":"ann","policies":"site,web","denied_by":"web"`) +
		line("192.0.2.3", `,"policies":"site,web,search"`) +
		strings.Repeat(line("192.0.2.3", ""), 5) // exempt
	const policies = `
{name: site, limits: [{rate: 2, per: 1h}], check: {key: [address]}}
---
{name: web, limits: [{rate: 1, per: 1h}], check: {key: [secret:X-Api-Key, address]}}
---
{name: search, limits: [{rate: 1, per: 1h}]}
---
{name: login, limits: [{rate: 1, per: 1h}]}
---
{name: new, limits: [{rate: 1, per: 1h}]}
---
{name: new-keys, limits: [{rate: 1, per: 1h}], check: {key: [secret:X-Api-Key]}}
---
{name: new-networks, limits: [{rate: 1, per: 1h}], check: {key: [network, secret:X-Api-Key]}}
`
	summary := func(r *Report) (lines []string) {
		for _, p := range r.Policies {
			lines = append(lines, fmt.Sprint(p.Name, " ", p.Keys, p.Top))
		}
		return lines
	}
	r := mustRun(t, policies, accesslog.Fields{}, log)
	testutil.Equal(t, "requests and skipped lines", fmt.Sprint(r.Requests, r.Skipped), "12 0")
	testutil.Equal(t, "the keys", strings.Join(summary(r), "\n"), `site 3 [{192.0.2.1 5 3}]
web 3 [{ann 2 1}]
search 1 []
login 0 []
new 4 [{192.0.2.3 6 5} {192.0.2.1 3 2} {ann 2 1}]
new-keys 2 [{ann 2 1}]
new-networks 1 [{192.0.2.0/24 12 11}]`)
	testutil.Contains(t, "the notes of web", fmt.Sprint(r.Policies[1].Notes), "Left out", "8 requests")

	r = mustRun(t, policies, accesslog.Fields{Key: []string{"remote_addr"}}, log)
	testutil.Equal(t, "with --key", summary(r)[1], "web 3 [{192.0.2.1 2 1}]")
	r = mustRun(t, policies, accesslog.Fields{}, strings.ReplaceAll(log, `"edge"`, `"shop"`))
	testutil.Equal(t, "another log", summary(r)[0], "site 4 [{192.0.2.3 6 4} {192.0.2.1 3 1}]")
}

// BenchmarkSimulate reads and replays 500,000 lines of 10,000 addresses, a little out of order.
func BenchmarkSimulate(b *testing.B) {
	const lines = 500_000
	const policy = `{name: api, time_zone: Europe/Berlin,
  limits: [{name: fast, rate: 5, per: 1s}, {name: daily, algorithm: fixed_window, rate: 40, per: 24h}]}`
	for _, f := range []struct{ name, header, line, layout string }{
		{
			"combined", "", `%s - - [%s] "GET /v1/items/42?page=2 HTTP/1.1" 200 512 "-" "Mozilla/5.0 (X11; Linux)"`,
			"02/Jan/2006:15:04:05 -0700",
		},
		{"json", "", `{"ip":"%s","time":"%s","request":{"method":"GET","uri":"/v1/items"}}`, time.RFC3339Nano},
		{"csv", "ip,time,path,status\n", "%s,%s,/v1/items,200", time.RFC3339Nano},
	} {
		b.Run(f.name, func(b *testing.B) {
			random, log := rand.New(rand.NewPCG(1, 1)), []byte(f.header)
			for i := range int64(lines) {
				at := time.UnixMilli(1769860800_000 + 10*i + random.Int64N(500)).UTC()
				address := fmt.Sprintf("10.0.%d.%d", random.IntN(100), random.IntN(100))
				log = fmt.Appendf(log, f.line+"\n", address, at.Format(f.layout))
			}
			text := string(log)
			for b.Loop() {
				if r := mustRun(b, policy, accesslog.Fields{}, text); r.Requests != lines {
					b.Fatal(r.Skips)
				}
			}
			b.ReportMetric(float64(b.N*lines)/b.Elapsed().Seconds(), "lines/s")
		})
	}
}
