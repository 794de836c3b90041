package httpapi

import (
	"net/http"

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
