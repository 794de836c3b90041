package stats

import (
	"cmp"
	_ "embed"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/rlstore/rlstore/internal/util/bounded"
)

//go:embed mappings.yaml
var defaultMappings []byte

var invalidInName = regexp.MustCompile(`\W`)

// Prometheus is a sink that serves its stats over HTTP.
type Prometheus struct {
	http.Handler
	mappings []Mapping
	tags     map[string]string
	timer    prometheus.Histogram
	scale    float64 // from milliseconds to the timer's unit

	mu     sync.Mutex
	series map[string]prometheus.Counter // by name and labels; several stats may share one
}

// NewPrometheus returns a sink with the mappings in a file, or with the default ones if file is "". Response times
// are in milliseconds unless their mapping has a scale. With milliseconds, the default mapping has none.
func NewPrometheus(file string, tags map[string]string, milliseconds bool) (p *Prometheus, err error) {
	p = &Prometheus{tags: tags, scale: 1}
	text := defaultMappings
	if file != "" {
		if text, err = bounded.ReadFile(file); err != nil {
			return nil, err
		}
	}
	if p.mappings, err = parseMappings(text); err != nil {
		return nil, err
	}
	m := applyMappings(p.mappings, timerName, tags)
	if file != "" || !milliseconds {
		p.scale = cmp.Or(m.Scale, 1)
	}
	p.timer = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: invalidInName.ReplaceAllString(m.Name, "_"), Help: "Time to answer a gRPC call.", ConstLabels: m.Labels,
		Buckets: slices.Compact(slices.Sorted(slices.Values(m.Histogram.Buckets))),
	})
	registry := prometheus.NewRegistry()
	registry.MustRegister(p, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	p.Handler = promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})
	if m.Action == "drop" {
		return p, nil
	}
	return p, registry.Register(p.timer)
}

func (p *Prometheus) observe(ms float64) { p.timer.Observe(ms * p.scale) }

// flush adds the growth to the series, and drops the series whose stats are gone.
func (p *Prometheus) flush(growth map[string]int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	series := map[string]prometheus.Counter{}
	for stat, n := range growth {
		m := applyMappings(p.mappings, stat, p.tags)
		if m.Action == "drop" {
			continue
		}
		name := invalidInName.ReplaceAllString(m.Name, "_")
		id := fmt.Sprintf("%s %q", name, m.Labels)
		series[id] = cmp.Or(series[id], p.series[id])
		if series[id] == nil {
			series[id] = prometheus.NewCounter(prometheus.CounterOpts{
				Name: name, Help: "A counter of the rate-limit service.", ConstLabels: m.Labels,
			})
		}
		series[id].Add(float64(n))
	}
	p.series = series
	return nil
}

// Describe sends nothing, because the series are not known in advance.
func (p *Prometheus) Describe(chan<- *prometheus.Desc) {}

func (p *Prometheus) Collect(out chan<- prometheus.Metric) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.series {
		out <- c
	}
}
