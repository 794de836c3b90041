package limiter

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/activity"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// displayName returns a policy's name for metrics and rankings. All inline limits share one name.
func displayName(name string) string {
	if strings.HasPrefix(name, wire.InlinePrefix) {
		return policy.InlineName
	}
	return name
}

// Values of the label "result".
const (
	resultDenied = iota
	resultAllowed
	resultShadowed
	resultOff
)

var resultNames = [...]string{"denied", "allowed", "shadowed", "off"}

// metrics counts what the limiter does. Keys are never labels, because callers could then create
// any number of series.
type metrics struct {
	decisions *prometheus.CounterVec
	failed    *prometheus.CounterVec
	forwarded prometheus.Counter
	retried   *prometheus.CounterVec
}

// newMetrics registers the limiter's counters with r, which may be nil.
func newMetrics(r prometheus.Registerer) *metrics {
	auto := promauto.With(r)
	return &metrics{
		decisions: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "rlstore_decisions_total",
			Help: "Takes, reservations and permits requested by this node's callers, by policy, decision source and result.",
		}, []string{"policy", "source", "result"}),
		failed: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "rlstore_operations_failed_total",
			Help: "Operations that returned an error, by problem code. Watch no-leader, overloaded and outcome-unknown.",
		}, []string{"code"}),
		forwarded: auto.NewCounter(prometheus.CounterOpts{
			Name: "rlstore_operations_forwarded_total",
			Help: "Operations that this node forwarded to the leader of their shard.",
		}),
		retried: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "rlstore_attempts_retried_total",
			Help: "Attempts to reach a shard that failed and were retried, by problem code. " +
				"Investigate if it keeps rising for minutes.",
		}, []string{"code"}),
	}
}

// ForgetPolicy removes the series of a deleted policy. Otherwise, a team could add series without bound.
func (l *Limiter) ForgetPolicy(policy string) {
	l.traffic.Forget(policy)
	for _, name := range []string{policy, api.Anonymous(policy)} {
		l.metrics.decisions.DeletePartialMatch(prometheus.Labels{"policy": name})
		l.soft.forget(name)
	}
}

// record adds the results of a batch to the metrics and to the node's activity.
func (l *Limiter) record(caller api.Caller, b *wire.Batch, reply []byte) {
	var tally activity.Tally
	now := time.Now()
	r := decodeUnlessReplayed(reply)
	counts := make([][len(resultNames)]int, len(r.Sets))
	var res wire.Result
	for ok, err := r.Next(&res); ok && err == nil; ok, err = r.Next(&res) {
		switch {
		case res.Status == wire.StatusError:
			l.metrics.failed.WithLabelValues(string(res.Code)).Inc()
			if res.Code == api.TooManyRequests {
				tally.Rejected = 1
			}
		case !isNewDecision(&res):
		case res.Status == wire.StatusDenied:
			counts[res.Set][resultDenied]++
		case res.Shadowed:
			counts[res.Set][resultShadowed]++
		case r.Sets[res.Set].Enforcement == wire.Off:
			counts[res.Set][resultOff]++
		default:
			counts[res.Set][resultAllowed]++
		}
	}
	for i, c := range counts {
		name := displayName(r.Sets[i].Policy)
		sum := api.Counts{Denied: uint64(c[resultDenied] + c[resultShadowed])}
		for result, n := range c {
			sum.Takes += uint64(n)
			if n > 0 {
				l.metrics.decisions.WithLabelValues(name, r.Sets[i].SourceName(), resultNames[result]).Add(float64(n))
			}
		}
		tally.Taken, tally.Denied = tally.Taken+sum.Takes, tally.Denied+sum.Denied
		l.traffic.Add(now, name, sum)
	}
	l.top.AddCaller(l.clock.Now(), caller, tally)
	if tally.Denied > 0 && l.denials != nil {
		l.recordDenials(now, caller, b, reply, r.Sets, counts)
	}
}

// Metrics that are computed when Prometheus reads them.
var (
	descKeys = prometheus.NewDesc("rlstore_spent_from_memory_keys",
		"Keys whose takes this node decides from memory. The maximum is 65536.", nil, nil)
	descTokens = prometheus.NewDesc("rlstore_lease_tokens_total",
		"Tokens in this node's leases: granted, spent or returned. The last two are counted when a lease ends.",
		[]string{"what"}, nil)
	descBreaker = prometheus.NewDesc("rlstore_shard_breaker_open",
		"1 while this node considers the shard unavailable and on_unavailable applies. "+
			"Investigate if it stays at 1 for 10 s.",
		[]string{"shard"}, nil)
	descSoftInstances = prometheus.NewDesc("rlstore_soft_instances",
		"Processes that synced buckets of a soft policy with this node in the last minute.", []string{"policy"}, nil)
	descSoftBound = prometheus.NewDesc("rlstore_soft_bound_tokens",
		"How far the current number of processes can exceed one of the policy's limits, in tokens.", []string{"policy"}, nil)
	descSoftOvershoot = prometheus.NewDesc("rlstore_soft_overshoot_tokens",
		"The largest overshoot of any key in the last minute, in tokens. It should stay below the bound.",
		[]string{"policy"}, nil)
)

// Describe and Collect make the limiter a [prometheus.Collector].
func (l *Limiter) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descKeys, descTokens, descBreaker, descSoftInstances, descSoftBound, descSoftOvershoot,
	} {
		ch <- d
	}
}

func (l *Limiter) Collect(ch chan<- prometheus.Metric) {
	stats := l.memory.Stats()
	ch <- prometheus.MustNewConstMetric(descKeys, prometheus.GaugeValue, float64(stats.Entries))
	for what, n := range map[string]int64{"granted": stats.Granted, "spent": stats.Spent, "returned": stats.Returned} {
		ch <- prometheus.MustNewConstMetric(descTokens, prometheus.CounterValue, float64(n), what)
	}
	for shard, s := range l.senders.All() {
		open := 0.0
		if s.Breaker.IsOpen() {
			open = 1
		}
		ch <- prometheus.MustNewConstMetric(descBreaker, prometheus.GaugeValue, open, fmt.Sprint(shard))
	}
	for name, values := range l.soft.values(l.clock.Now()) {
		ch <- prometheus.MustNewConstMetric(descSoftInstances, prometheus.GaugeValue, float64(values.instances), name)
		ch <- prometheus.MustNewConstMetric(descSoftBound, prometheus.GaugeValue, float64(values.bound), name)
		ch <- prometheus.MustNewConstMetric(descSoftOvershoot, prometheus.GaugeValue, float64(values.overshoot), name)
	}
}
