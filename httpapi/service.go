package httpapi

import (
	"log/slog"
	"net/http"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/httpapi/quota"
)

// Service is the [http.Handler] that serves the API.
type Service struct {
	Config
	metrics  *metrics
	router   *mux.Router
	exact    map[exactRoute]http.Handler // routes without variables, which are faster without the router
	inFlight *quota.Pool                 // bytes for requests in flight
	turns    *quota.Turns
}

// New returns a service with all routes in [Routes].
func New(c Config) *Service {
	c = c.withDefaults()
	inFlight := quota.NewPool(quota.TotalBytes)
	s := &Service{
		Config:  c,
		metrics: newMetrics(c.Registerer, inFlight),
		// If it cleaned paths, the router would answer a POST with a redirect.
		router:   mux.NewRouter().SkipClean(true),
		exact:    make(map[exactRoute]http.Handler),
		inFlight: inFlight,
		turns:    quota.NewTurns(),
	}
	s.addRoutes()
	return s
}

const (
	// readTimeout is enough for the largest body, 4 MiB, at 2 Mbit/s.
	readTimeout = 20 * time.Second
	// writeTimeout starts after a request's headers, so it includes reading the body and the work.
	writeTimeout = 40 * time.Second
	// idleTimeout is longer than the 90 s of Go's HTTP client. If the server closed an idle connection first, a
	// request could get lost.
	idleTimeout = 2 * time.Minute
)

// NewServer returns an HTTP server for handler, with timeouts that close slow and half-open connections
// within two minutes.
func NewServer(handler http.Handler, logger *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: 5 * time.Second, // headers fit into one or two packets
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		// The default of 1 MiB is far more than the API needs.
		MaxHeaderBytes: 32 << 10,
		// Answer "OPTIONS *" with a 404 problem, like any unknown route.
		DisableGeneralOptionsHandler: true,
		ErrorLog:                     slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
}
