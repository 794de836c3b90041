// Package limitheader writes the headers of draft-ietf-httpapi-ratelimit-headers-11 and -12, for nodes and for the Go
// client's middleware.
package limitheader

import (
	"math"
	"math/bits"
	"net/http"
	"strconv"
	"time"
)

// QuotaExceeded is the draft's problem type for a denial.
const QuotaExceeded = "https://iana.org/assignments/http-problem-types#quota-exceeded"

// MaxInteger is the largest integer of a structured field (RFC 9651, 3.3.1).
const MaxInteger = 999_999_999_999_999

// Fields collects the limits of one response.
type Fields struct{ policies, states string }

// Limit is one limit and its state.
type Limit struct {
	Name      string
	Burst     int64
	Rate      int64         // tokens per Per
	Per       time.Duration // 0 for a month and for a concurrency limit
	Window    time.Duration // 0 for a concurrency limit
	Remaining int64

	// WaitSeconds is the time until the limit is full, or after a denial, until the same take would be allowed.
	WaitSeconds int64
}

// Add adds a limit.
func (f *Fields) Add(l Limit) {
	var onStack [2][128]byte
	policies, states := appendName(onStack[0][:0], f.policies, l.Name), appendName(onStack[1][:0], f.states, l.Name)
	policies = appendParameter(policies, 'q', l.quota())
	if l.Window > 0 {
		policies = appendParameter(policies, 'w', l.windowSeconds())
	} else {
		policies = append(policies, `;qu="concurrent-requests"`...)
	}
	// Draft 12 renames r and t to a and w. Readers ignore parameters that they don't know, so both pairs can be sent.
	states = appendParameter(appendParameter(states, 'r', l.Remaining), 't', l.WaitSeconds)
	states = appendParameter(appendParameter(states, 'a', l.Remaining), 'w', l.WaitSeconds)
	f.policies, f.states = string(policies), string(states)
}

// Quota returns the size of a limit for a header. With credits, more can remain than the limit has, but readers of
// headers subtract one from the other, and take a quota of 0 for a ban.
func Quota(limit, remaining int64) int64 { return max(limit, remaining) }

// appendName appends a list, and begins its next item. Names need no escaping.
func appendName(dst []byte, list, name string) []byte {
	if list != "" {
		dst = append(append(dst, list...), ", "...)
	}
	return append(append(append(dst, '"'), name...), '"')
}

func appendParameter(dst []byte, key byte, n int64) []byte {
	return strconv.AppendInt(append(dst, ';', key, '='), min(n, MaxInteger), 10)
}

// windowSeconds returns the window in whole seconds, rounded up, even if it is too long for a duration.
func (l *Limit) windowSeconds() int64 {
	if l.Window < math.MaxInt64 || l.Rate <= 0 {
		return Seconds(l.Window)
	}
	return int64(min(math.Ceil(float64(l.Burst)*l.Per.Seconds()/float64(l.Rate)), MaxInteger))
}

// quota returns the tokens that the limit grants in its window. The header rounds the window up to whole seconds, so
// the quota must grow with it. Otherwise, q/w would be less than the rate.
func (l *Limit) quota() int64 {
	if l.Window%time.Second == 0 || l.Per <= 0 {
		return l.Burst
	}
	hi, lo := bits.Mul64(uint64(l.Rate), uint64(Seconds(l.Window))*uint64(time.Second))
	if hi >= uint64(l.Per) { // the quotient needs more than 64 bits
		return MaxInteger
	}
	q, _ := bits.Div64(hi, lo, uint64(l.Per))
	return max(l.Burst, int64(min(q, MaxInteger)))
}

// SetXRateLimit sets the older X-RateLimit headers, which describe only one limit.
func SetXRateLimit(h http.Header, l Limit) {
	// Header.Set would canonicalize the prefix to "X-Ratelimit".
	h["X-RateLimit-Limit"] = []string{strconv.FormatInt(l.Burst, 10)}
	h["X-RateLimit-Remaining"] = []string{strconv.FormatInt(l.Remaining, 10)}
	h["X-RateLimit-Reset"] = []string{strconv.FormatInt(l.WaitSeconds, 10)}
}

// AddTo adds the headers RateLimit-Policy and RateLimit. Both are lists, so it keeps any values that other
// middleware has set.
func (f *Fields) AddTo(h http.Header) {
	// Header.Add would canonicalize the name to "Ratelimit".
	h["RateLimit-Policy"] = append(h["RateLimit-Policy"], f.policies)
	h["RateLimit"] = append(h["RateLimit"], f.states)
}

// Seconds returns d in whole seconds, rounded up.
func Seconds(d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return int64((d-1)/time.Second) + 1
}
