// Package stats keeps the counters of the rate-limit service, and passes them to statsd, DogStatsD or
// Prometheus.
package stats

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// A group is dynamic if its name comes from a request. These limits keep callers from exhausting memory.
const (
	maxDynamicGroups = 500
	maxNameBytes     = 400
	forgetAfter      = time.Hour
)

// timerName is the name of the only timer.
const timerName = "ratelimit_server.ShouldRateLimit.response_time"

// Sink receives stats.
type Sink interface {
	// observe records a response time. It is safe for concurrent use.
	observe(ms float64)
	// flush receives how much each counter has grown, which may be 0. Calls don't overlap.
	flush(growth map[string]int64) error
}

// Stats holds counters, each named by a group and a suffix. It is safe for concurrent use.
type Stats struct {
	sink     Sink // may be nil
	flushing sync.Mutex

	mu      sync.Mutex // guards the rest
	groups  map[string]*group
	dynamic map[string]time.Time // when DynamicGroup last returned a group
}

type group struct {
	name        string           // safe for statsd
	total, sent map[string]int64 // by suffix
}

// New returns stats for a sink, which may be nil.
func New(sink Sink) *Stats {
	return &Stats{sink: sink, groups: map[string]*group{}, dynamic: map[string]time.Time{}}
}

// DynamicGroup registers a dynamic group and returns its name. It returns fallback instead if the name is too long
// or there are too many dynamic groups.
func (s *Stats) DynamicGroup(name, fallback string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.dynamic[name]; !known && (len(s.dynamic) >= maxDynamicGroups || len(name) > maxNameBytes) {
		return fallback
	}
	s.dynamic[name] = time.Now()
	return name
}

// Add adds to a counter.
func (s *Stats) Add(name, suffix string, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[name]
	if g == nil {
		g = &group{name: sanitize(name), total: map[string]int64{}, sent: map[string]int64{}}
		s.groups[name] = g
	}
	g.total[suffix] += n
}

var (
	separators = regexp.MustCompile(`[:|\r\n]`)
	ipv4       = regexp.MustCompile(`(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})`)
)

// sanitize replaces statsd's separators, and the dots in IPv4 addresses, which would split the name.
func sanitize(name string) string {
	name = strings.ToValidUTF8(name, "_") // Prometheus accepts nothing else
	return ipv4.ReplaceAllString(separators.ReplaceAllString(name, "_"), "${1}_${2}_${3}_${4}")
}

// ObserveSince records the response time of a call.
func (s *Stats) ObserveSince(began time.Time) {
	if s.sink != nil {
		s.sink.observe(time.Since(began).Seconds() * 1000)
	}
}

// Run flushes regularly, and once more when ctx ends.
func (s *Stats) Run(ctx context.Context, every time.Duration, log *slog.Logger) {
	tick := time.Tick(every)
	var failing, stopping bool
	for !stopping {
		select {
		case <-tick:
		case <-ctx.Done():
			stopping = true
		}
		err := s.Flush()
		if err != nil && !failing {
			log.Warn("cannot send stats; check STATSD_HOST, or set DISABLE_STATS=true", "error", err)
		}
		failing = err != nil
	}
}

// Flush passes the counters to the sink.
func (s *Stats) Flush() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	growth := map[string]int64{}
	s.mu.Lock()
	for _, g := range s.groups {
		for suffix, total := range g.total {
			growth[g.name+"."+suffix] += total - g.sent[suffix]
			g.sent[suffix] = total
		}
	}
	for name, used := range s.dynamic {
		if time.Since(used) > forgetAfter {
			delete(s.dynamic, name)
			delete(s.groups, name)
		}
	}
	s.mu.Unlock()
	if s.sink == nil {
		return nil
	}
	return s.sink.flush(growth)
}

// String returns one line per counter.
func (s *Stats) String() string {
	var lines []string
	s.mu.Lock()
	for _, g := range s.groups {
		for suffix, total := range g.total {
			lines = append(lines, fmt.Sprintf("%s.%s: %d\n", g.name, suffix, total))
		}
	}
	s.mu.Unlock()
	slices.Sort(lines)
	return strings.Join(lines, "")
}
