// Package limitheader computes the values of the rate-limit headers for every front end, and formats the headers
// defined by draft-ietf-httpapi-ratelimit-headers-11 and -12.
package limitheader

import (
	"math"
	"math/bits"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// QuotaExceeded is the draft's problem type for a denial.
const QuotaExceeded = "https://iana.org/assignments/http-problem-types#quota-exceeded"

// MaxInteger is the largest integer of a structured field (RFC 9651, 3.3.1).
const MaxInteger = 999_999_999_999_999

// AddTo adds the headers RateLimit-Policy and RateLimit, unless there are no limits. Both are lists, so it keeps any
// values that other middleware has set.
func (ls Limits) AddTo(h http.Header) {
	if len(ls) == 0 {
		return
	}
	policies, states := ls.lists()
	// Header.Add would canonicalize the name to "Ratelimit".
	h["RateLimit-Policy"] = append(h["RateLimit-Policy"], policies)
	h["RateLimit"] = append(h["RateLimit"], states)
}

// removeFrom undoes [Limits.AddTo].
func (ls Limits) removeFrom(h http.Header) {
	if len(ls) == 0 {
		return
	}
	policies, states := ls.lists()
	for name, list := range map[string]string{"RateLimit-Policy": policies, "RateLimit": states} {
		h[name] = slices.DeleteFunc(h[name], func(value string) bool { return value == list })
	}
}

// lists returns the values of RateLimit-Policy and RateLimit.
func (ls Limits) lists() (string, string) {
	var onStack [2][256]byte
	policies, states := onStack[0][:0], onStack[1][:0]
	for i := range ls {
		l := &ls[i]
		policies = appendParameter(appendName(policies, l.Name), 'q', l.quota())
		if l.Window > 0 {
			policies = appendParameter(policies, 'w', l.windowSeconds())
		} else {
			policies = append(policies, `;qu="concurrent-requests"`...)
		}
		// Draft 12 renames r and t to a and w. Readers ignore parameters that they don't know, so both pairs can be sent.
		states = appendName(states, l.Name)
		states = appendParameter(appendParameter(states, 'r', l.Remaining), 't', l.WaitSeconds())
		states = appendParameter(appendParameter(states, 'a', l.Remaining), 'w', l.WaitSeconds())
	}
	return string(policies), string(states)
}

// appendName begins the next item of a list. Names need no escaping.
func appendName(list []byte, name string) []byte {
	if len(list) > 0 {
		list = append(list, ", "...)
	}
	return append(append(append(list, '"'), name...), '"')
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

// Seconds returns d in whole seconds, rounded up.
func Seconds(d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return int64((d-1)/time.Second) + 1
}
