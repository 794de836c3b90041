package httpapi

import (
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Handler routes and answers the requests of the API. A [Server] manages the connections that they arrive on.
type Handler struct {
	Config
	entryPoint  EntryPoint
	host        Host
	httpMetrics *metrics
	router      *mux.Router
	exact       map[[2]string]http.Handler // the routes without variables, by method and path
	proxies     http.Handler               // everything below checkPath
	callRoutes  map[wire.CallKind]meteredRoute
	reports     sharedReports

	observeCheck func(status int, took time.Duration) // for [Handler.Decide]
}

// noRoute is a placeholder for requests that match no route.
var noRoute = &Route{Name: "none", Role: api.RoleNone}

// New returns a handler with all routes in [Routes].
func New(c Config) *Handler {
	h := newHandler(c, func(Route) bool { return true })
	h.entryPoint, h.host = c.Limiter, nodeHost{h}
	h.addCallRoutes()
	return h
}

// NewEdge returns a handler with the routes that decide takes. Of c, it needs only Guard, Ready and Metrics.
func NewEdge(c Config, entryPoint EntryPoint, host Host) *Handler {
	h := newHandler(c, func(r Route) bool { return r.atEdge })
	h.entryPoint, h.host = entryPoint, host
	return h
}

func newHandler(c Config, serves func(Route) bool) *Handler {
	h := &Handler{
		Config: c.withDefaults(),
		router: mux.NewRouter().SkipClean(true), // cleaning a path would answer a POST with a redirect
		exact:  map[[2]string]http.Handler{},
	}
	h.httpMetrics = newMetrics(c.Registerer)
	for _, r := range boundedRoutes {
		h.addRoute(&r, bounded(r.serve), serves(r))
	}
	for _, r := range unboundedRoutes {
		h.addRoute(&r, r.serve, serves(r))
	}
	h.router.NotFoundHandler = h.wrap(noRoute, (*Handler).notFound)
	h.router.MethodNotAllowedHandler = h.wrap(noRoute, (*Handler).methodNotAllowed)
	return h
}

func (h *Handler) addRoute(r *Route, f routeFunc, isServed bool) {
	if !isServed {
		h.exact[[2]string{r.Method, r.Path}] = h.wrap(noRoute, (*Handler).notFound) // its path may have another method
		return
	}
	methods := []string{r.Method}
	if r.Method == http.MethodGet {
		methods = append(methods, http.MethodHead)
	}
	// The name of a policy in a namespace contains a slash.
	path := strings.Replace(r.Path, "/policies/{name}", "/policies/{name:[^/]+(?:/[^/]+)?}", 1)
	handler := h.wrap(r, f)
	if r.forProxies() {
		h.proxies = fromProxy(handler)
		h.observeCheck = h.meter(r).observe
		return
	}
	h.router.Handle(path, handler).Methods(methods...)
	if !strings.Contains(path, "{") {
		h.exact[[2]string{r.Method, path}] = handler
	}
}

// ServeHTTP skips the router if it can, because that would match patterns and copy the request twice.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if handler := h.exact[[2]string{r.Method, r.URL.Path}]; handler != nil {
		handler.ServeHTTP(w, r)
	} else if strings.HasPrefix(r.URL.Path, checkPath) {
		h.proxies.ServeHTTP(w, r)
	} else {
		h.router.ServeHTTP(w, r)
	}
}

func (h *Handler) notFound(_ http.ResponseWriter, r *request) error {
	if strings.HasPrefix(r.URL.Path, "/v1/v1/") {
		return api.NewProblem(api.NotFound, "there is no route %.200q; remove /v1 from the endpoint", r.URL.Path)
	}
	return api.NewProblem(api.NotFound, "there is no route %.200q%s", r.URL.Path, h.RouteAdvice)
}

func (h *Handler) methodNotAllowed(w http.ResponseWriter, r *request) error {
	var allowed []string
	for _, m := range []string{
		http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete,
	} {
		var match mux.RouteMatch
		if h.router.Match(&http.Request{Method: m, URL: r.URL}, &match) && match.MatchErr == nil {
			allowed = append(allowed, m)
		}
	}
	allow := strings.Join(allowed, ", ")
	w.Header().Set("Allow", allow)
	return r.withExample(api.NewProblem(api.MethodNotAllowed,
		"this route does not support %.40q; use %s", r.Method, allow))
}
