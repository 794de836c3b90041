package httpapi

import (
	"net/http"
	"strings"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
)

// noRoute is a placeholder for requests that match no route.
var noRoute = &Route{Name: "none", Role: api.RoleNone}

// exactRoute is a route without variables in its path.
type exactRoute struct{ method, path string }

func (s *Service) addRoutes() {
	for _, r := range boundedRoutes {
		s.addRoute(&r, bounded(r.handler))
	}
	for _, r := range unboundedRoutes {
		s.addRoute(&r, r.handler)
	}
	s.router.NotFoundHandler = s.wrap(noRoute, (*Service).notFound)
	s.router.MethodNotAllowedHandler = s.wrap(noRoute, (*Service).methodNotAllowed)
}

func (s *Service) addRoute(r *Route, h handler) {
	methods := []string{r.Method}
	if r.Method == http.MethodGet {
		methods = append(methods, http.MethodHead)
	}
	wrapped := s.wrap(r, h)
	s.router.Handle(r.Path, wrapped).Methods(methods...).Name(r.Name)
	if !strings.Contains(r.Path, "{") {
		s.exact[exactRoute{r.Method, r.Path}] = wrapped
	}
}

// ServeHTTP implements [http.Handler].
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// mux tries one regular expression after another and copies the request, so takes skip it.
	switch h := s.exact[exactRoute{r.Method, r.URL.Path}]; {
	case h == nil:
		s.router.ServeHTTP(w, r)
	case wantsStream(r):
		streamServer(r).serveStream(w, r, h)
	default:
		h.ServeHTTP(w, r)
	}
}

func (s *Service) notFound(_ http.ResponseWriter, r *request) error {
	hint := "the API is at /v1/, the health check at /readyz, and the dashboard at /ui/"
	if strings.HasPrefix(r.URL.Path, "/v1/v1/") {
		hint = "remove /v1 from the endpoint"
	}
	return api.NewProblem(api.NotFound, "there is no route %.200q; %s", r.URL.Path, hint)
}

func (s *Service) methodNotAllowed(w http.ResponseWriter, r *request) error {
	var allowed []string
	for _, m := range []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete} {
		probe := r.Clone(r.Context())
		probe.Method = m
		var match mux.RouteMatch
		if s.router.Match(probe, &match) && match.MatchErr == nil {
			allowed = append(allowed, m)
		}
	}
	allow := strings.Join(allowed, ", ")
	w.Header().Set("Allow", allow)
	return api.NewProblem(api.MethodNotAllowed, "this route does not support %.40q; use %s", r.Method, allow)
}
