package httpapi

import (
	"net/http"
	"strings"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
)

// service serves all routes.
type service struct {
	Config
	metrics    *metrics
	rejections *rejections
	router     *mux.Router
	exact      map[exactRoute]http.Handler // routes without variables, which are faster without the router
	inFlight   *quota                      // bytes for requests in flight
	turns      *turns
	noToken    map[api.Role]error // for requests without a token; made in advance, because they are frequent while auth is off

	otherSites *http.CrossOriginProtection // finds changes that web pages of other sites ask for
}

// Handler serves the API.
type Handler interface {
	http.Handler
	// AuthorizeRead returns the token of a request, or a problem unless it has the role read. While auth is off,
	// the token is nil.
	AuthorizeRead(*http.Request) (*api.Token, error)
	// AuthorizeToken checks that a token from another port has a role. It returns what the caller
	// may do, which is everything while auth is off.
	AuthorizeToken(secret, remoteAddr string, role api.Role) (*api.Token, api.Caller, error)
}

// New returns a handler that serves the API.
func New(c Config) Handler { return newService(c) }

func newService(c Config) *service {
	c = c.withDefaults()
	inFlight := newQuota(c.MaxRequestBytes)
	s := &service{
		Config: c, metrics: newMetrics(c.Registerer, inFlight), rejections: newRejections(c.Now), otherSites: http.NewCrossOriginProtection(),
		// Cleaning paths would answer a POST with a redirect.
		router:   mux.NewRouter().SkipClean(true),
		exact:    make(map[exactRoute]http.Handler),
		inFlight: inFlight,
		turns:    newTurns(),
		noToken:  make(map[api.Role]error),
	}
	handlers := s.handlers()
	for _, r := range api.Routes {
		methods := []string{r.Method}
		if r.Method == http.MethodGet {
			methods = append(methods, http.MethodHead)
		}
		h := handlers[r.Name]
		if h.serve == nil {
			panic("httpapi: no handler for the route " + r.Name)
		}
		s.noToken[r.Role] = api.NewProblem(api.Unauthorized, "this needs a token with the role %s; send it as \"Authorization: Bearer rls_…\"", r.Role)
		wrapped := s.wrap(&r, h)
		s.router.Handle(r.Path, wrapped).Methods(methods...).Name(r.Name)
		if !strings.Contains(r.Path, "{") {
			s.exact[exactRoute{r.Method, r.Path}] = wrapped
		}
	}
	s.router.NotFoundHandler = s.wrap(noRoute, handler{s.notFound, unbounded})
	s.router.MethodNotAllowedHandler = s.wrap(noRoute, handler{s.methodNotAllowed, unbounded})
	return s
}

// noRoute stands for requests that match no route.
var noRoute = &api.Route{Name: "none", Role: api.RoleNone}

// exactRoute is a route without variables in its path.
type exactRoute struct{ method, path string }

// handler serves one route.
type handler struct {
	serve   serveFunc
	bounded bool
}

// serveFunc is like [http.HandlerFunc], but returns an error instead of writing it.
type serveFunc func(w http.ResponseWriter, r *http.Request) error

const (
	bounded   = true  // counts as in flight, and has a deadline
	unbounded = false // works even under overload
)

// handlers returns the handlers by name of the route.
func (s *service) handlers() map[string]handler {
	return map[string]handler{
		"take":               {s.take, bounded},
		"take-batch":         {s.takeBatch, bounded},
		"peek":               {s.peek, bounded},
		"refund":             {s.operation(api.Refund, refundFields, refundResponse), bounded},
		"reset":              {s.operation(api.Reset, bucketFields, resetResponse), bounded},
		"explain":            {s.explain, bounded},
		"reserve":            {s.makeHold(api.Reserve), bounded},
		"reservation-commit": {s.reservationCommit, bounded},
		"reservation-cancel": {s.reservationCancel, bounded},
		"reservation-renew":  {s.reservationRenew, bounded},
		"acquire":            {s.makeHold(api.Acquire), bounded},
		"permit-renew":       {s.permitRenew, bounded},
		"permit-release":     {s.permitRelease, bounded},
		"policy-list":        {s.listPolicies, bounded},
		"policy-post":        {s.edit(putPolicy), bounded},
		"policy-get":         {s.getPolicy, bounded},
		"policy-put":         {s.edit(putPolicy), bounded},
		"policy-delete":      {s.edit(deletePolicy), bounded},
		"override-list":      {s.listOverrides, bounded},
		"override-put":       {s.edit(putOverride), bounded},
		"override-delete":    {s.edit(deleteOverride), bounded},
		"policy-revisions":   {s.getRevisions, bounded},
		"policy-revert":      {s.edit(s.revert), bounded},
		"enforcement-get":    {s.getEnforcement, bounded},
		"enforcement-put":    {s.edit(setEnforcement), bounded},
		"settings-get":       {s.getSettings, bounded},
		"settings-put":       {s.putSettings, bounded},
		"cluster":            {s.cluster, bounded},
		"member-add":         {s.memberAdd, bounded},
		"member-remove":      {s.memberRemove, bounded},
		"member-replace":     {s.memberReplace, bounded},
		"finalize-upgrade":   {s.finalizeUpgrade, bounded},
		"leader-transfer":    {s.leaderTransfer, bounded},
		"node-drain":         {s.nodeDrain, bounded},
		"snapshot-save":      {s.saveSnapshot, unbounded},
		"snapshot-restore":   {s.restoreSnapshot, unbounded},
		"token-list":         {s.listTokens, bounded},
		"token-create":       {s.createToken, bounded},
		"token-revoke":       {s.revokeToken, bounded},
		"auth-get":           {s.getAuth, bounded},
		"auth-put":           {s.putAuth, bounded},
		"top":                {s.top, bounded},
		"traffic":            {s.traffic, bounded},
		"denials":            {s.denials, bounded},
		"events":             {s.events, unbounded},
		"livez":              {s.livez, unbounded},
		"readyz":             {s.readyz, unbounded},
		"metrics":            {s.serveMetrics, unbounded},
		"version":            {s.version, unbounded},
		"openapi":            {s.openAPI, unbounded},
	}
}

// ServeHTTP implements [http.Handler].
func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	id := r.Header.Get(api.HeaderRequestID)
	if !validRequestID(id) {
		id = newID()
	}
	w.Header()[api.HeaderRequestID] = []string{id}
	if h, ok := s.exact[exactRoute{r.Method, r.URL.Path}]; ok {
		h.ServeHTTP(w, r)
		return
	}
	s.router.ServeHTTP(w, r)
}

func (s *service) notFound(_ http.ResponseWriter, r *http.Request) error {
	return api.NewProblem(api.NotFound, "there is no route %.200q", r.URL.Path)
}

func (s *service) methodNotAllowed(w http.ResponseWriter, r *http.Request) error {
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
