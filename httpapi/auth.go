package httpapi

import (
	"crypto/subtle"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/access"
)

// rootToken describes the token in --root-token-file. No other token can have this name.
var rootToken = &api.Token{Name: "root token", Role: api.RoleAdmin}

// authorize identifies a request's sender, and returns an error if they may not use the route. The returned
// request is never nil, even on error.
func (s *Service) authorize(r *http.Request, route *Route) (*request, error) {
	req := s.newRequest(route, r.RemoteAddr)
	req.Request = r
	if s.crossOrigin.Check(r) != nil {
		return req, api.NewProblem(api.Forbidden,
			"a web page on another site sent this request; only pages on the same site can change anything")
	}
	if route.Role == api.RoleNone {
		return req, nil
	}
	if err := s.checkToken(req, bearerToken(r)); err != nil {
		return req, err
	}
	if req.token == nil && !trustedHost(r) {
		return req, api.NewProblem(api.Forbidden, "without a valid token, requests from a web page or to a loopback address "+
			"need an IP address or localhost as their host, not %.100q; this protects the node from web pages in your browser", r.Host)
	}
	return req, nil
}

// AuthorizeRead returns a request's token, or a problem if it lacks the read role. While auth is off, the
// token is nil.
func (s *Service) AuthorizeRead(r *http.Request) (*api.Token, error) {
	req, err := s.authorize(r, &Route{Role: api.RoleRead, Scope: access.Namespaced})
	if !s.Node.AuthEnabled() {
		return nil, err
	}
	return req.token, err
}

// AuthorizeToken checks that a token received on another port, such as the Redis port, has the given role. It
// returns what the caller may do, which is everything while auth is off.
func (s *Service) AuthorizeToken(secret, remoteAddr string, role api.Role) (*api.Token, api.Caller, error) {
	if role != api.RoleTake { // a stale catalog may still contain a revoked token
		if _, err := s.currentCatalog(); err != nil {
			return nil, api.Caller{}, err
		}
	}
	req := s.newRequest(&Route{Role: role, Scope: access.Namespaced}, remoteAddr)
	err := s.checkToken(req, secret)
	if req.rejectReason != "" {
		s.rejections.add(req)
	}
	return req.permissions, req.caller(), err
}

// reauthorize authorizes the caller again, because the token may have been revoked while the body was being
// read. Call it before a snapshot, and before any change outside the catalog. The catalog checks its own
// changes.
func (s *Service) reauthorize(r *request) error {
	if _, err := s.currentCatalog(); err != nil {
		return err
	}
	_, err := s.authorize(r.Request, r.route)
	return err
}

var errInvalidToken = api.NewProblem(api.Unauthorized,
	"the token is not valid; it may have expired or been revoked, or belong to another cluster")

// bearerToken returns the secret in a request's Authorization header, or "" if there is no such header.
func bearerToken(r *http.Request) string {
	h := r.Header["Authorization"]
	if h == nil {
		return ""
	}
	scheme, secret, _ := strings.Cut(h[0], " ")
	if len(h) > 1 || !strings.EqualFold(scheme, "Bearer") || secret == "" {
		return "not a token" // real ones have no spaces
	}
	return secret
}

// checkToken sets the sender of a request and their permissions. While auth is off, it never fails.
func (s *Service) checkToken(req *request, secret string) (denied error) {
	req.rejectReason, denied = s.authenticate(req, secret)
	if !s.Node.AuthEnabled() {
		return nil
	}
	req.permissions = req.token
	return denied
}

// authenticate sets req.token and req.credential. If the token is missing or insufficient, it returns a short
// reason for /v1/auth, and the error to send if auth is on.
func (s *Service) authenticate(req *request, secret string) (rejectReason string, denied error) {
	if secret == "" {
		return "no token", s.noToken[req.route.Role]
	}
	hash := access.Hash(secret)
	if s.RootToken != nil && subtle.ConstantTimeCompare(hash[:], s.RootToken[:]) == 1 {
		req.token, req.credential.Root = rootToken, true
		return "", nil
	}
	req.credential.Token = hash[:]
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
		return "unknown token", errInvalidToken
	case t.Expired(s.Node.CatalogTime()):
		return "expired token", errInvalidToken
	}
	req.token = &t.Token
	if p := access.CheckRole(req.token, req.route.Role, req.route.Scope); p != nil {
		rejectReason = "role " + string(t.Role)
		if len(t.Namespaces) > 0 {
			rejectReason += ", with namespaces"
		}
		return rejectReason, p
	}
	return "", nil
}

// trustedHost guards against DNS rebinding, in which a web page points its own host name at this machine so
// that the browser treats the node as the page's site. Requests to a loopback address must therefore use an
// IP address or localhost as their Host. So must requests with an Origin, which browsers add to every write.
// That protects nodes in containers, which don't listen on loopback.
func trustedHost(r *http.Request) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if r.Header["Origin"] == nil && (local == nil || !local.IP.IsLoopback()) {
		return true
	}
	name := stripPort(r.Host)
	_, err := netip.ParseAddr(strings.Trim(name, "[]"))
	return err == nil || strings.EqualFold(name, "localhost")
}
