// Package guard authenticates a request and decides whether to admit it. The HTTP API, the dashboard and the Redis port
// share one [Guard]. The rules for roles and namespaces are in package access.
//
// While authentication is off, every request is permitted. Access tokens are still checked, so that [Guard.Status] can
// show who would be locked out by turning it on.
package guard

import (
	"crypto/sha256"
	"crypto/subtle"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/security/access"
)

// Catalog is this node's copy of the catalog, which has the tokens.
type Catalog interface {
	// CatalogView returns the copy, which may be out of date.
	CatalogView() *catalogfsm.View
	// CatalogUsable reports whether the node may decide by the copy: it is up to date, or no leader can say
	// otherwise. Call it before reading the copy.
	CatalogUsable() bool
	// FreshCatalog returns the copy if it is up to date, and otherwise a problem. The problem is
	// [catalogfsm.ErrRemoved] if the node was removed from the cluster.
	FreshCatalog() (*catalogfsm.View, error)
	// CatalogTime returns the catalog's cluster time, by which tokens expire. It can lag slightly.
	CatalogTime() uint64
	// AuthEnabled reports whether requests need a token.
	AuthEnabled() bool
}

// Guard checks the callers of requests. It is safe for concurrent use.
type Guard struct {
	// CheckDataLoss, if set before the first use, returns a problem if unknown tokens may have been lost with all disks.
	CheckDataLoss func() error
	// Logger, if set before the first use, learns the names of tokens that expire.
	Logger *slog.Logger
	// TrustsDockerHost, if set before the first use, makes host.docker.internal as good as localhost. Docker Desktop's
	// containers reach the loopback interface by that name, and no website can own a name below .internal.
	TrustsDockerHost bool
	// AdvertisedHost, if set before the first use, is the node's own name, which is also as good as localhost.
	AdvertisedHost string

	catalog    Catalog
	rootHashes atomic.Pointer[[][sha256.Size]byte] // nil if there are none
	rejections *rejections
	expiring   expiringTokens
}

// New returns a guard for a node. rootHash is the SHA-256 of a token with all permissions, or nil.
func New(catalog Catalog, rootHash *[sha256.Size]byte) *Guard {
	g := &Guard{Logger: slog.New(slog.DiscardHandler), catalog: catalog, rejections: newRejections()}
	g.expiring.byHash = map[[sha256.Size]byte]*expiringToken{}
	if rootHash != nil {
		g.SetTokens([][sha256.Size]byte{*rootHash})
	}
	return g
}

// ForTokens returns a guard for a process without a catalog. It admits only the tokens with these hashes, or anyone if
// there are none.
func ForTokens(hashes [][sha256.Size]byte) *Guard {
	g := New(noCatalog{hashes != nil}, nil)
	g.SetTokens(hashes)
	return g
}

// SetTokens replaces the tokens that have all permissions.
func (g *Guard) SetTokens(hashes [][sha256.Size]byte) { g.rootHashes.Store(&hashes) }

func (g *Guard) isRoot(hash [sha256.Size]byte) bool {
	roots := g.rootHashes.Load()
	return roots != nil && slices.ContainsFunc(*roots, func(root [sha256.Size]byte) bool {
		return subtle.ConstantTimeCompare(hash[:], root[:]) == 1
	})
}

// noCatalog is a [Catalog] without tokens.
type noCatalog struct{ authEnabled bool }

func (noCatalog) CatalogView() *catalogfsm.View           { return new(catalogfsm.View) }
func (noCatalog) FreshCatalog() (*catalogfsm.View, error) { return new(catalogfsm.View), nil }
func (noCatalog) CatalogUsable() bool                     { return true }
func (noCatalog) CatalogTime() uint64                     { return 0 }
func (c noCatalog) AuthEnabled() bool                     { return c.authEnabled }

// AuthEnabled reports whether auth is on.
func (g *Guard) AuthEnabled() bool { return g.catalog.AuthEnabled() }

// Status returns the response to GET /v1/auth.
func (g *Guard) Status() api.Auth {
	return api.Auth{Enabled: g.AuthEnabled(), RootToken: g.rootHashes.Load() != nil, Rejected: g.rejections.recent()}
}

// Warnings says if this node is rejecting callers for their tokens, or soon will. A proxy that ignores errors then passes
// all requests, so nobody else may notice.
func (g *Guard) Warnings() (list []string) {
	if g.AuthEnabled() && g.rejections.ongoing() {
		list = append(list, "in the last minute, callers were rejected because they had no access token or the wrong one, "+
			"so their limits may not be enforced; 'rlstore auth status' lists them")
	}
	if g.Expiring() != nil { // the role read may not see its name
		list = append(list, "an access token that is still in use expires soon; 'rlstore auth status' names it to admins")
	}
	return list
}

// Collectors returns the metrics for those warnings.
func (g *Guard) Collectors() []prometheus.Collector {
	return []prometheus.Collector{g.rejections.enforced, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rlstore_access_tokens_expiring", Help: "Access tokens that are still in use and expire soon.",
	}, func() float64 { return float64(len(g.Expiring())) })}
}

// AdmitToken is like [Guard.Admit] with the take role, for protocols other than HTTP. secret is "" if there is no token.
func (g *Guard) AdmitToken(secret, remoteAddr string) (Identity, error) {
	id := g.newIdentity(remoteAddr, api.RoleTake, access.Namespaced)
	err := g.checkToken(&id, secret)
	g.rejections.add(&id)
	return id, err
}

// checkToken fills in id from its secret. While auth is off, it never fails.
func (g *Guard) checkToken(id *Identity, secret string) (denied error) {
	id.secret, id.rejectReason = secret, "no token"
	usable := g.catalog.CatalogUsable()
	if secret != "" {
		id.rejectReason, denied = g.identify(id, secret, usable)
	}
	if !g.AuthEnabled() {
		id.provisional = !usable
		return nil
	}
	id.permissions = id.Token
	if _, oneToken := g.catalog.(noCatalog); oneToken && id.Token == nil {
		return errNoCallerToken
	}
	if secret == "" && !usable && g.rootHashes.Load() == nil && g.catalog.CatalogView().AuthEnabled {
		id.rejectReason = "" // a later entry may disable auth
		return errCatchingUp
	}
	if secret == "" {
		return api.NewProblem(api.Unauthorized,
			"this needs an access token with the %s role; "+
				`send it as "Authorization: Bearer rls_…" (in Go: client.WithTokenFile)`, id.role)
	}
	return denied
}

// rootToken describes the token in --root-token-file. No other token can have this name.
var rootToken = &api.Token{Name: "root token", Role: api.RoleAdmin}

var errNoCallerToken = api.NewProblem(api.Unauthorized,
	`this edge accepts only the token in its --caller-token-file; send that as "Authorization: Bearer …"`)

var errCatchingUp = api.NewProblem(api.NoLeader,
	"this node could not check the request's access, because it was catching up with the catalog; try again")

var errUnconfirmed = api.NewProblem(api.NoLeader,
	"this node cannot verify your authorization, because it is starting or has lost contact with the catalog's leader; "+
		"try again in a few seconds. While the catalog has no leader, only a root token can do this")

var errInvalidToken = api.NewProblem(api.Unauthorized,
	"the access token is not valid; it may have expired or been revoked, or belong to another cluster")

// identify sets id.Token and id.Credential. If the token is invalid or insufficient, it returns a short reason for
// [Guard.Status], and the error to send if auth is on.
func (g *Guard) identify(id *Identity, secret string, usable bool) (rejectReason string, denied error) {
	hash := access.Hash(secret)
	if g.isRoot(hash) {
		id.Token, id.Credential.Root = rootToken, true
		return "", nil
	}
	id.Credential.TokenHash = hash[:]
	t := g.catalog.CatalogView().Token(hash)
	if t == nil || !usable {
		view, err := g.catalog.FreshCatalog()
		if err != nil { // the token may be new, or revoked
			return "", err
		}
		t = view.Token(hash)
	}
	isForTakes := id.role == api.RoleTake || id.role == api.RoleTakeOrRead
	if t == nil && isForTakes && g.CheckDataLoss != nil {
		if err := g.CheckDataLoss(); err != nil {
			return "", err
		}
	}
	if g.hasExpired(hash, t, id.Address) {
		return "expired token", errInvalidToken
	}
	if t == nil {
		return "unknown token", errInvalidToken
	}
	id.Token = &t.Token
	if p := access.CheckRole(id.Token, id.role, id.scope); p != nil {
		rejectReason = "role " + string(t.Role)
		if len(t.Namespaces) > 0 {
			rejectReason += ", with namespaces"
		}
		return rejectReason, p
	}
	return "", nil
}
