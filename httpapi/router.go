package httpapi

import (
	"net/http"
	"strings"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// noRoute stands for requests that match no route.
var noRoute = &Route{Name: "none", Role: api.RoleNone}

// exactRoute is a route without variables in its path.
type exactRoute struct{ method, path string }

// handler is like [http.HandlerFunc], but returns an error instead of writing it.
type handler func(w http.ResponseWriter, r *request) error

func (s *Service) addRoutes() {
	bounded, unbounded := s.boundedHandlers(), s.unboundedHandlers()
	for _, r := range Routes {
		methods := []string{r.Method}
		if r.Method == http.MethodGet {
			methods = append(methods, http.MethodHead)
		}
		h := unbounded[r.Name]
		if bounded[r.Name] != nil {
			h = s.bounded(bounded[r.Name])
		}
		if h == nil {
			panic("httpapi: no handler for the route " + r.Name)
		}
		wrapped := s.wrap(&r, h)
		s.router.Handle(r.Path, wrapped).Methods(methods...).Name(r.Name)
		if !strings.Contains(r.Path, "{") {
			s.exact[exactRoute{r.Method, r.Path}] = wrapped
		}
	}
	s.router.NotFoundHandler = s.wrap(noRoute, s.notFound)
	s.router.MethodNotAllowedHandler = s.wrap(noRoute, s.methodNotAllowed)
}

// boundedHandlers returns, by route name, the handlers whose requests have a deadline and count against the
// caller's memory quota.
func (s *Service) boundedHandlers() map[string]handler {
	return map[string]handler{
		"take":       s.operation(wire.Take),
		"take-batch": s.takeBatch,
		"peek":       s.operation(wire.Peek),
		"refund":     s.operation(wire.Refund),
		"reset":      s.operation(wire.Reset),
		"explain":    s.explain,

		"reserve":            s.operation(wire.Reserve),
		"reservation-commit": s.operation(wire.Settle),
		"reservation-cancel": s.operation(wire.Cancel),
		"reservation-renew":  s.operation(wire.Extend),
		"acquire":            s.operation(wire.Acquire),
		"permit-renew":       s.operation(wire.Renew),
		"permit-release":     s.operation(wire.Release),

		"policy-list":      s.listPolicies,
		"policy-post":      s.edit(putPolicyCommand),
		"policy-get":       s.getPolicy,
		"policy-put":       s.edit(putPolicyCommand),
		"policy-delete":    s.edit(deletePolicyCommand),
		"override-list":    s.listOverrides,
		"override-put":     s.edit(putOverrideCommand),
		"override-delete":  s.edit(deleteOverrideCommand),
		"policy-revisions": s.getRevisions,
		"policy-revert":    s.edit(s.revertCommand),

		"enforcement-get":  s.getEnforcement,
		"enforcement-put":  s.edit(setEnforcementCommand),
		"settings-get":     s.getSettings,
		"settings-put":     s.putSettings,
		"cluster":          s.cluster,
		"member-add":       s.addMember,
		"member-remove":    s.removeMember,
		"member-replace":   s.replaceMember,
		"finalize-upgrade": s.finalizeUpgrade,
		"leader-transfer":  s.transferLeader,
		"node-drain":       s.drainNode,

		"token-list":   s.listTokens,
		"token-create": s.createToken,
		"token-revoke": s.revokeToken,
		"auth-get":     s.getAuth,
		"auth-put":     s.putAuth,

		"top":     s.top,
		"traffic": s.traffic,
		"denials": s.denials,
	}
}

// unboundedHandlers returns the other handlers. Probes must work under overload, and streams have no deadline.
func (s *Service) unboundedHandlers() map[string]handler {
	return map[string]handler{
		"snapshot-save":    s.saveSnapshot,
		"snapshot-restore": s.restoreSnapshot,
		"events":           s.events,
		"livez":            s.livez,
		"readyz":           s.readyz,
		"metrics":          s.serveMetrics,
		"version":          s.version,
		"openapi":          s.openAPI,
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
