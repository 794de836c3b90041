package activity

import (
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// histogram counts takes by latency. Bucket b has those nearest to 2^(b/bucketsPerDoubling) microseconds, so a
// percentile is off by at most 4.5%. Nodes exchange histograms, so the buckets never change.
type histogram []uint32

const bucketsPerDoubling = 8

func bucketOf(latency time.Duration) int {
	return int(math.Round(bucketsPerDoubling * math.Log2(float64(max(1, latency.Microseconds())))))
}

func (h *histogram) add(bucket int, takes uint32) {
	if lacking := bucket + 1 - len(*h); lacking > 0 {
		*h = append(*h, make(histogram, lacking)...)
	}
	(*h)[bucket] += takes
}

func (h *histogram) merge(other histogram) {
	for bucket, takes := range slices.Backward(other) { // so that h grows only once
		h.add(bucket, takes)
	}
}

// summary returns nil if there are no takes.
func (h histogram) summary() *api.Latency {
	if len(h) == 0 {
		return nil
	}
	return &api.Latency{P50US: h.percentile(50), P99US: h.percentile(99)}
}

// percentile returns the lowest latency, in microseconds, that so many percent of the takes haven't exceeded.
func (h histogram) percentile(percent uint64) int64 {
	var total, seen uint64
	for _, takes := range h {
		total += uint64(takes)
	}
	bucket := slices.IndexFunc(h, func(takes uint32) bool {
		seen += uint64(takes)
		return 100*seen >= percent*total
	})
	return int64(math.Round(math.Exp2(float64(bucket) / bucketsPerDoubling)))
}

// service is how the takes of one [api.TrafficStep] have fared, in all policies.
type service struct {
	Latency histogram `json:"latency,omitempty"` // of those that were decided
	Failed  uint64    `json:"failed,omitempty"`
}

// serviceLog has the last hour of a node. The zero value is ready for concurrent use.
type serviceLog struct {
	mu    sync.Mutex
	steps [stepsPerHour + 1]struct { // step n is at n%len(steps)
		service
		step int64
	}
	failedBatches map[wire.Session]bool
}

// at returns the record of a step. l.mu is held.
func (l *serviceLog) at(step int64) *service {
	p := &l.steps[step%int64(len(l.steps))]
	if p.step != step { // left over from an earlier lap
		p.step = step
		p.service = service{Latency: p.Latency[:0]}
	}
	return &p.service
}

func (l *serviceLog) addDecided(began, now time.Time, takes uint64) {
	if takes == 0 {
		return
	}
	bucket := bucketOf(now.Sub(began))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at(stepOf(now)).Latency.add(bucket, uint32(takes))
}

// addFailed counts the takes of a batch that the cluster has failed. That includes those whose caller has left, however
// soon: after a stall, a node can't know how long the caller has waited.
func (l *serviceLog) addFailed(now time.Time, session wire.Session, failed uint64) {
	if failed == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.hasFailedBefore(session) {
		l.at(stepOf(now)).Failed += failed
	}
}

// maxFailedBatches is enough for the last seconds of a thousand clients.
const maxFailedBatches = 1 << 14

// hasFailedBefore notes a numbered batch. In an outage, a Go client sends it many times a second. l.mu is held.
func (l *serviceLog) hasFailedBefore(s wire.Session) bool {
	if s.Seq == 0 {
		return false
	}
	if l.failedBatches == nil || len(l.failedBatches) == maxFailedBatches {
		l.failedBatches = map[wire.Session]bool{}
	}
	number := wire.Session{ID: s.ID, Seq: s.Seq}
	hasFailed := l.failedBatches[number]
	l.failedBatches[number] = true
	return hasFailed
}

func isTake(kind wire.Kind) bool {
	return kind == wire.Take || kind == wire.Reserve || kind == wire.Acquire
}

func takesIn(b *wire.Batch) (n uint64) {
	for _, op := range b.All() {
		if isTake(op.Kind) {
			n++
		}
	}
	return n
}

func blamesCluster(code api.Code) bool { return code.Info().Status >= http.StatusInternalServerError }

// read returns the same steps as [Traffic.Read].
func (l *serviceLog) read(now time.Time) []service {
	steps, first := make([]service, stepsPerHour), stepOf(now)-stepsPerHour
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.steps[:] {
		if i := p.step - first; 0 <= i && i < stepsPerHour {
			steps[i] = service{Latency: slices.Clone(p.Latency), Failed: p.Failed}
		}
	}
	return steps
}

// trafficPart is one node's answer about its traffic.
type trafficPart struct {
	api.Traffic
	Service    []service     `json:"service,omitempty"` // if asked for
	Uptime     time.Duration `json:"uptime_ns,omitempty"`
	Leaders    []leaderState `json:"leaders,omitempty"`  // see [leaderLog.read]
	IsComplete bool          `json:"complete,omitempty"` // no counts were lost before the start
}

// addLatency gives t the latency and the failures of each step of the last hour. parts are by node id.
func addLatency(t *api.Traffic, parts map[string]trafficPart) {
	merged := make([]histogram, stepsPerHour)
	t.Failed = make([]uint64, stepsPerHour)
	for _, part := range parts {
		for i, s := range part.Service {
			merged[i].merge(s.Latency)
			t.Failed[i] += s.Failed
		}
	}
	var lastMinute histogram
	for _, h := range merged[stepsPerHour-stepsPerMinute:] {
		lastMinute.merge(h)
	}
	t.LatencyLastMinute = lastMinute.summary()
	for _, h := range merged {
		t.Latency = append(t.Latency, h.summary())
	}
}
