package httpapi

import (
	"crypto/subtle"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/rlstore/rlstore/access"
	"github.com/rlstore/rlstore/api"
)

// rootToken describes the token in --root-token-file. No other token can have this name.
var rootToken = &api.Token{Name: "root token", Role: api.RoleAdmin}

// authorize finds out who sent a request, and returns an error if they must not use the route.
func (s *service) authorize(r *http.Request, route *api.Route) (*caller, error) {
	c := &caller{service: s, route: route, effective: rootToken, address: host(r.RemoteAddr), endTurn: func() {}}
	c.network = api.ClientKey(api.ParseIP(c.address))
	if s.otherSites.Check(r) != nil {
		return c, api.NewProblem(api.Forbidden, "a web page of another site sent this request; only pages of the same site can change anything")
	}
	if route.Role == api.RoleNone {
		return c, nil
	}
	var denied error
	c.rejectReason, denied = s.findToken(r, c)
	switch {
	case s.Node.AuthEnabled():
		c.effective = c.token
		return c, denied
	case c.token == nil && !trustedHost(r):
		return c, api.NewProblem(api.Forbidden, "without a valid token, requests from a web page or to a loopback address need an IP address or localhost as their host, not %.100q; this protects the node from web pages in your browser", r.Host)
	}
	return c, nil
}

// AuthorizeRead implements [Handler].
func (s *service) AuthorizeRead(r *http.Request) (*api.Token, error) {
	c, err := s.authorize(r, &api.Route{Role: api.RoleRead, Tenants: true})
	if !s.Node.AuthEnabled() {
		return nil, err
	}
	return c.token, err
}

// AuthorizeToken implements [Handler].
func (s *service) AuthorizeToken(secret, remoteAddr string, role api.Role) (*api.Token, api.Caller, error) {
	if role != api.RoleTake { // an old copy of the catalog may still have a revoked token
		if _, err := s.currentCatalog(); err != nil {
			return nil, api.Caller{}, err
		}
	}
	r := &http.Request{Method: http.MethodGet, RemoteAddr: remoteAddr}
	if secret != "" {
		r.Header = http.Header{"Authorization": {"Bearer " + secret}}
	}
	c, err := s.authorize(r, &api.Route{Role: role, Tenants: true})
	if c.rejectReason != "" {
		s.rejections.add(c)
	}
	return c.effective, c.id(), err
}

// recheck authorizes the caller again, because the token may have been revoked while the body arrived. Call
// it before a snapshot, and before any change outside the catalog. The catalog checks its own changes.
func (s *service) recheck(r *http.Request) error {
	if _, err := s.currentCatalog(); err != nil {
		return err
	}
	_, err := s.authorize(r, callerOf(r.Context()).route)
	return err
}

var invalidToken = api.NewProblem(api.Unauthorized, "the token is not valid; it may have expired or been revoked, or belong to another cluster")

// findToken sets the fields of c for its token. It returns what the request lacks, and the error that
// applies if auth is on.
func (s *service) findToken(r *http.Request, c *caller) (rejectReason string, denied error) {
	h := r.Header["Authorization"]
	if h == nil {
		return "no token", s.noToken[c.route.Role]
	}
	scheme, secret, _ := strings.Cut(h[0], " ")
	if len(h) > 1 || !strings.EqualFold(scheme, "Bearer") {
		return "unknown token", invalidToken
	}
	hash := access.Hash(secret)
	if s.RootToken != nil && subtle.ConstantTimeCompare(hash[:], s.RootToken[:]) == 1 {
		c.token, c.credential.Root = rootToken, true
		return "", nil
	}
	c.credential.Token = hash[:]
	t := s.Node.Catalog().Token(hash)
	if t == nil {
		view, err := s.currentCatalog()
		if err != nil { // the token may be new
			return "", err
		}
		t = view.Token(hash)
	}
	switch {
	case t == nil:
		return "unknown token", invalidToken
	case t.Expired(s.Node.CatalogTime()):
		return "expired token", invalidToken
	}
	c.token = &t.Token
	if p := access.Route(c.token, c.route); p != nil {
		rejectReason = "role " + string(t.Role)
		if len(t.Namespaces) > 0 {
			rejectReason += ", with namespaces"
		}
		return rejectReason, p
	}
	return "", nil
}

// trustedHost returns false if a web page may have sent the request by DNS rebinding: its own host
// name suddenly stands for this machine, so the browser believes that this node is the page's site.
// In a container, the address is not a loopback address. But browsers add Origin to each change.
func trustedHost(r *http.Request) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if r.Header["Origin"] == nil && (local == nil || !local.IP.IsLoopback()) {
		return true
	}
	name := host(r.Host)
	_, err := netip.ParseAddr(strings.Trim(name, "[]"))
	return err == nil || strings.EqualFold(name, "localhost")
}
