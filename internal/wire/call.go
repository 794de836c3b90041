package wire

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Store is what adapters for other protocols need. Both a node's limiter and the Go client implement it.
type Store interface {
	// Decide returns one answer per call. Calls with the same key are applied in order.
	Decide(ctx context.Context, calls []Call) []Answer
}

// Call is a take, peek, refund or reset.
type Call struct {
	Policy string // a name, or the result of [External]
	Op            // Op.Policy is ignored
}

// Answer describes the tightest limit after a [Call]. If Err is not nil, ignore the rest.
type Answer struct {
	Allowed          bool // for a peek: whether a take would be allowed
	Shadowed         bool // allowed only because the limit is not enforced
	Limit, Remaining int64

	RetryAfter, ResetAfter, Window, Wait time.Duration

	Err error
}

// InlinePrefix begins the name of every set of limits that comes with a request instead of from the catalog.
const InlinePrefix = "inline:"

// Envoy and Redis clients define their limits outside the catalog. Their buckets use these policy names.
const (
	EnvoyPolicy = InlinePrefix + "envoy"
	RedisPolicy = InlinePrefix + "redis"
)

// External returns a name that stands for [EnvoyPolicy] or [RedisPolicy] with the limit l. A key keeps the
// same bucket whatever l is, so changing the limit doesn't reset its usage.
func External(policy string, l LimitInfo) string {
	name := append(make([]byte, 0, 80), policy...)
	for _, n := range [...]int64{int64(l.Algorithm), l.Rate, l.PerNS, l.Burst} {
		name = strconv.AppendInt(append(name, ' '), n, 10)
	}
	return string(name)
}

// IsExternal reports whether a name looks like a result of [External].
func IsExternal(name string) bool {
	return strings.HasPrefix(name, EnvoyPolicy+" ") || strings.HasPrefix(name, RedisPolicy+" ")
}

// FitKey turns any text into a valid key. It hashes the text only if it has to.
func FitKey(text string) string {
	if api.CheckKey(text) == nil {
		return text
	}
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text)))
}
