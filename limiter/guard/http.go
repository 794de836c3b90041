package guard

import (
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/security/access"
)

// Claim is what an HTTP request says about its sender. All calls of a stream have the same one. Its methods check the
// token anew each time, so a revoked one fails at once.
type Claim struct {
	unchecked     Identity
	secret, host  string
	isWellFormed  bool // the header with the secret
	isCrossOrigin bool
	isTrustedHost bool
}

// crossOrigin rejects cross-site request forgery.
var crossOrigin http.CrossOriginProtection

// ClaimOf reads a request's address and headers.
func (g *Guard) ClaimOf(r *http.Request) Claim {
	c := Claim{
		unchecked: g.newIdentity(r.RemoteAddr, api.RoleNone, access.Namespaced), host: r.Host,
		isCrossOrigin: crossOrigin.Check(r) != nil, isTrustedHost: g.trustedHost(r),
	}
	c.secret, c.isWellFormed = bearerToken(r)
	return c
}

// Admit is [Claim.Admit] for a single request.
func (g *Guard) Admit(r *http.Request, role api.Role, scope access.Scope) (Identity, error) {
	c := g.ClaimOf(r)
	return c.Admit(role, scope)
}

// Check is like [Guard.Admit], but counts nothing. Use it to check a request again.
func (g *Guard) Check(r *http.Request, role api.Role, scope access.Scope) (Identity, error) {
	c := g.ClaimOf(r)
	return c.check(role, scope)
}

// Admit returns who made a request, and a problem if the request isn't allowed. It counts the request for
// [Guard.Status] if auth rejects it, or would if it were on.
func (c *Claim) Admit(role api.Role, scope access.Scope) (Identity, error) {
	id, err := c.check(role, scope)
	id.guard.rejections.add(&id)
	return id, err
}

// AdmitBatch is like [Claim.Admit] with the take role, but also admits the read role, because the Go client sends its
// peeks in batches. Check each operation with [Identity.AdmitRole].
func (c *Claim) AdmitBatch() (Identity, error) {
	id, err := c.check(api.RoleTake, access.Namespaced)
	if id.Token != nil && id.Token.Role == api.RoleRead {
		id, err = c.check(api.RoleTakeOrRead, access.Namespaced)
	}
	id.guard.rejections.add(&id)
	return id, err
}

func (c *Claim) check(role api.Role, scope access.Scope) (Identity, error) {
	id := c.unchecked
	id.role = role
	id.scope = scope
	if c.isCrossOrigin {
		return id, api.NewProblem(api.Forbidden,
			"a web page on another site sent this request; only pages on the same site can change anything")
	}
	if role == api.RoleNone {
		return id, nil
	}
	err := id.guard.checkToken(&id, c.secret)
	if !c.isWellFormed {
		id.rejectReason = "unknown token"
		if err != nil {
			err = errMalformedHeader
		}
	}
	if err != nil {
		return id, err
	}
	if id.Token == nil && !c.isTrustedHost {
		return id, api.NewProblem(api.Forbidden, "without a valid access token, "+
			"requests from a web page or to a loopback address need an IP address or localhost as their host, "+
			"not %.100q; this protects the node from web pages in your browser. "+
			"From a container, use the IP address that this name resolves to, or send an access token", c.host)
	}
	return id, nil
}

var errMalformedHeader = api.NewProblem(api.Unauthorized,
	`the Authorization header has the wrong form; send it as "Authorization: Bearer rls_…"`)

// bearerToken returns the secret in a request's Authorization header, or "" if there is no such header.
// ok is false if the header has the wrong form.
func bearerToken(r *http.Request) (secret string, ok bool) {
	h := r.Header["Authorization"]
	if h == nil {
		return "", true
	}
	scheme, secret, _ := strings.Cut(h[0], " ")
	if len(h) > 1 || !strings.EqualFold(scheme, "Bearer") || secret == "" {
		return "", false
	}
	return secret, true
}

// trustedHost guards against DNS rebinding, in which a web page points its own host name at this machine so
// that the browser treats the node as the page's site. Requests to a loopback address must therefore use an
// IP address or localhost as their Host. So must a browser's requests, which protects nodes in containers, where they
// don't listen on loopback. Browsers add an Origin to every write, but only the User-Agent identifies their reads.
func (g *Guard) trustedHost(r *http.Request) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	isLoopback := local != nil && local.IP.IsLoopback()
	isBrowserRead := r.Method == http.MethodGet && strings.HasPrefix(r.UserAgent(), "Mozilla/")
	mayBeWebsite := isBrowserRead && strings.Contains(r.Host, ".") // unlike a service name such as n1
	if r.Header["Origin"] == nil && !isLoopback && !mayBeWebsite {
		return true
	}
	name := stripPort(r.Host)
	if name != "" && strings.EqualFold(name, g.AdvertisedHost) {
		return true
	}
	_, err := netip.ParseAddr(strings.Trim(name, "[]"))
	isDockerHost := g.TrustsDockerHost && strings.EqualFold(name, "host.docker.internal")
	return err == nil || strings.EqualFold(name, "localhost") || isDockerHost
}
