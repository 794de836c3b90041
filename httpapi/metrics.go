package httpapi

import (
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics describes requests and event streams. Labels never contain anything that callers send.
type metrics struct {
	requests      *prometheus.CounterVec
	seconds       *prometheus.HistogramVec
	rejected      prometheus.Counter
	eventStreams  prometheus.Gauge
	droppedEvents prometheus.Counter
}

func newMetrics(r prometheus.Registerer) *metrics {
	auto := promauto.With(r)
	return &metrics{
		requests: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "rlstore_http_requests_total",
			Help: "HTTP requests, by route and status. Investigate if more than 1% are 5xx.",
		}, []string{"route", "status"}),
		seconds: auto.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rlstore_http_request_duration_seconds",
			Help: "HTTP request latency, by route. " +
				"Investigate if the 99th percentile for the take route is above 0.1.",
			// The buckets range from an in-memory decision to the default request timeout.
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5},
		}, []string{"route"}),
		rejected: auto.NewCounter(prometheus.CounterOpts{
			Name: "rlstore_http_requests_rejected_total",
			Help: "Requests rejected with too-many-requests. Any increase means that a caller exceeded its share.",
		}),
		eventStreams: auto.NewGauge(prometheus.GaugeOpts{
			Name: "rlstore_event_streams",
			Help: "Open event streams.",
		}),
		droppedEvents: auto.NewCounter(prometheus.CounterOpts{
			Name: "rlstore_events_dropped_total",
			Help: "Events not delivered to a stream, because the reader was too slow or disconnected.",
		}),
	}
}

// addRoute creates a route's metrics in advance, so that Prometheus sees their first increase. It returns the function
// that records a request.
func (m *metrics) addRoute(name string) (observe func(status int, took time.Duration)) {
	succeeded, seconds := m.requests.WithLabelValues(name, "200"), m.seconds.WithLabelValues(name)
	return func(status int, took time.Duration) {
		if status == http.StatusOK {
			succeeded.Inc()
		} else {
			m.requests.WithLabelValues(name, strconv.Itoa(status)).Inc()
		}
		seconds.Observe(took.Seconds())
	}
}
