package guard

import (
	"crypto/sha256"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

const (
	longestNotice = 14 * 24 * time.Hour
	inUseFor      = 10 * time.Minute // after its last use
)

// expiringTokens has the tokens that were used near their end. It still knows them when the catalog has dropped them.
type expiringTokens struct {
	mu     sync.Mutex
	byHash map[[sha256.Size]byte]*expiringToken
}

type expiringToken struct {
	*catalogfsm.Token
	usedAt      time.Time
	isEndLogged bool
}

// isNearEnd reports whether a token is in the last fifth of its life, or beyond. now is the catalog's cluster time.
func isNearEnd(t *catalogfsm.Token, now uint64) bool {
	if t.Expires == 0 || t.Expires > now+uint64(longestNotice) {
		return false
	}
	created, _ := time.Parse(time.RFC3339, t.CreatedAt)
	return t.Expired(now) || 4*time.Duration(t.Expires-now) <= time.Since(created)
}

// hasExpired notes the use of a token, and reports whether it has expired. t is nil if the catalog lacks it.
func (g *Guard) hasExpired(hash [sha256.Size]byte, t *catalogfsm.Token, address string) bool {
	now := g.catalog.CatalogTime()
	if t != nil && !isNearEnd(t, now) {
		return false
	}
	g.expiring.mu.Lock()
	defer g.expiring.mu.Unlock()
	e := g.expiring.byHash[hash]
	if t != nil && (e == nil || e.Expires != t.Expires) {
		e = &expiringToken{Token: t}
		g.expiring.add(hash, e)
		if !t.Expired(now) {
			g.Logger.Warn("an access token that is still in use expires soon; replace it",
				"token", t.Name, "caller", address, "left", time.Duration(t.Expires-now).Round(time.Second))
		}
	}
	if e == nil {
		return false
	}
	e.usedAt = time.Now()
	if e.Expired(now) && !e.isEndLogged {
		e.isEndLogged = true
		g.Logger.Warn("a caller uses an access token that has expired; replace it", "token", e.Name, "caller", address)
	}
	return e.Expired(now)
}

// add also forgets the tokens that nobody has used for a long time. mu is held.
func (ts *expiringTokens) add(hash [sha256.Size]byte, e *expiringToken) {
	maps.DeleteFunc(ts.byHash, func(_ [sha256.Size]byte, old *expiringToken) bool {
		return time.Since(old.usedAt) > longestNotice
	})
	ts.byHash[hash] = e
}

// Expiring returns the valid tokens that this node's callers still use near their end, sorted by name.
func (g *Guard) Expiring() (list []api.Token) {
	view, now := g.catalog.CatalogView(), g.catalog.CatalogTime()
	g.expiring.mu.Lock()
	defer g.expiring.mu.Unlock()
	for hash, e := range g.expiring.byHash {
		if time.Since(e.usedAt) < inUseFor && view.Token(hash) != nil && !e.Expired(now) {
			token := e.Token.Token
			token.ExpiresInMS = max(1, time.Duration(e.Expires-now).Milliseconds())
			list = append(list, token)
		}
	}
	slices.SortFunc(list, func(a, b api.Token) int { return strings.Compare(a.Name, b.Name) })
	return list
}
