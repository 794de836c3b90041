package proxy

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// The sources of a response.
const (
	fromApplication = "application"
	fromEdge        = "edge"
)

type metrics struct {
	responses *prometheus.CounterVec
	seconds   prometheus.Histogram
}

func newMetrics(r prometheus.Registerer, open *atomic.Int64) metrics {
	auto := promauto.With(r)
	auto.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rlstore_proxy_open_requests",
		Help: "Open requests of the reverse proxy, including streams and WebSockets.",
	}, func() float64 { return float64(open.Load()) })
	m := metrics{
		responses: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "rlstore_proxy_responses_total",
			Help: "Responses of the reverse proxy, by status class and source: the application or the edge.",
		}, []string{"class", "source"}),
		seconds: auto.NewHistogram(prometheus.HistogramOpts{
			Name:    "rlstore_proxy_application_seconds",
			Help:    "Time from forwarding a request until the application's response headers arrive.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60},
		}),
	}
	for _, class := range classes { // so that Prometheus sees their first increase
		m.responses.WithLabelValues(class, fromApplication)
		m.responses.WithLabelValues(class, fromEdge)
	}
	return m
}

// record counts a response when it begins, because a stream may last for hours.
func (x *exchange) record(status int, source string) {
	x.status = status
	x.source = source
	x.metrics.responses.WithLabelValues(classOf(status), source).Inc()
	if source == fromApplication {
		x.metrics.seconds.Observe(time.Since(x.forwardedAt).Seconds())
	}
}
