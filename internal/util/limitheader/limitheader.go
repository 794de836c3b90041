// Package limitheader writes the headers of draft-ietf-httpapi-ratelimit-headers, for nodes and for the Go client's
// middleware.
package limitheader

import (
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

// Add adds a limit. A window of 0 is left out. waitSeconds is the time until the limit is full, or after a denial,
// until the same take would be allowed.
func (f *Fields) Add(name string, quota, remaining int64, window time.Duration, waitSeconds int64) {
	if f.policies != "" {
		f.policies, f.states = f.policies+", ", f.states+", "
	}
	f.policies += `"` + name + `";q=` + integer(quota) // names need no escaping
	if window > 0 {
		f.policies += ";w=" + integer(Seconds(window))
	}
	f.states += `"` + name + `";r=` + integer(remaining) + ";t=" + integer(waitSeconds)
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

func integer(n int64) string { return strconv.FormatInt(min(n, MaxInteger), 10) }
