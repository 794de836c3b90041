package httpapi

import (
	"net/http"
	"strings"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/quota"
)

// Service is the [http.Handler] that serves the API.
type Service struct {
	Config
	metrics  *metrics
	router   *mux.Router
	inFlight *quota.Budget // bytes for requests in flight
	turns    *quota.Turns
}

// noRoute is a placeholder for requests that match no route.
var noRoute = &Route{Name: "none", Role: api.RoleNone}

// New returns a service with all routes in [Routes].
func New(c Config) *Service {
	s := &Service{
		Config:   c.withDefaults(),
		router:   mux.NewRouter().SkipClean(true), // cleaning a path would answer a POST with a redirect
		inFlight: quota.NewBudget(quota.TotalBytes),
		turns:    quota.NewTurns(),
	}
	s.metrics = newMetrics(c.Registerer, s.inFlight)
	for _, r := range boundedRoutes {
		s.addRoute(&r, withQuota(r.handler))
	}
	for _, r := range unboundedRoutes {
		s.addRoute(&r, r.handler)
	}
	s.router.NotFoundHandler = s.wrap(noRoute, (*Service).notFound)
	s.router.MethodNotAllowedHandler = s.wrap(noRoute, (*Service).methodNotAllowed)
	return s
}

func (s *Service) addRoute(r *Route, h handler) {
	methods := []string{r.Method}
	if r.Method == http.MethodGet {
		methods = append(methods, http.MethodHead)
	}
	// The name of a policy in a namespace contains a slash.
	path := strings.Replace(r.Path, "/policies/{name}", "/policies/{name:[^/]+(?:/[^/]+)?}", 1)
	s.router.Handle(path, s.wrap(r, h)).Methods(methods...)
}

func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.router.ServeHTTP(w, r) }

func (s *Service) notFound(_ http.ResponseWriter, r *request) error {
	return api.NewProblem(api.NotFound,
		"there is no route %.200q; the API is at /v1/, the health check at /readyz, and the dashboard at /ui/",
		r.URL.Path)
}

func (s *Service) methodNotAllowed(w http.ResponseWriter, r *request) error {
	var allowed []string
	for _, m := range []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete} {
		var match mux.RouteMatch
		if s.router.Match(&http.Request{Method: m, URL: r.URL}, &match) && match.MatchErr == nil {
			allowed = append(allowed, m)
		}
	}
	allow := strings.Join(allowed, ", ")
	w.Header().Set("Allow", allow)
	return api.NewProblem(api.MethodNotAllowed, "this route does not support %.40q; use %s", r.Method, allow)
}
