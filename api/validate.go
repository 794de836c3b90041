package api

import (
	"encoding/binary"
	"strings"
	"time"
	"unicode/utf8"
)

// Maximum values in requests.
const (
	MaxKey       = 512        // bytes
	MaxCost      = 1<<53 - 1  // tokens; also caps rates and bursts; larger JSON numbers lose precision
	MaxRequestID = 64         // bytes
	MaxWait      = 86_400_000 // milliseconds; a day
	MaxPause     = 86_400_000 // milliseconds; a day
	MaxNodeID    = 64         // bytes
	MaxBatch     = 10_000     // requests
	MaxBody      = 4 << 20    // bytes of an HTTP body
)

// MaxMemberID bounds a member id, in bytes: a node ID plus a suffix for its data directory.
const MaxMemberID = MaxNodeID + 16

// Millis returns d in milliseconds, rounded up.
func Millis(d time.Duration) int64 {
	ms := int64(d / time.Millisecond)
	if d%time.Millisecond > 0 { // adding 999 µs first could overflow
		ms++
	}
	return ms
}

// The Check functions return an [InvalidRequest] problem if a value is invalid.

// CheckKey returns an [InvalidRequest] problem unless key is 1 to [MaxKey] bytes of UTF-8 without control characters.
func CheckKey(key string) error {
	if key == "" {
		return NewProblem(InvalidRequest, "key must not be empty")
	}
	if len(key) > MaxKey {
		return NewProblem(InvalidRequest, "key has %d bytes; the maximum is %d", len(key), MaxKey)
	}
	return checkText("key", key)
}

// CheckTag returns an [InvalidRequest] problem unless tag can name a customer; see [TagPattern].
func CheckTag(tag string) error {
	const maxTag = MaxKey - len("{}*")
	switch {
	case tag == "":
		return NewProblem(InvalidRequest, "tag must not be empty")
	case len(tag) > maxTag:
		return NewProblem(InvalidRequest, "tag has %d bytes; the maximum is %d", len(tag), maxTag)
	case strings.ContainsAny(tag, "{}*"):
		return NewProblem(InvalidRequest, "tag must not contain braces or *; for keys such as {acme}k1, use acme")
	}
	return checkText("tag", tag)
}

// CheckRequestID checks a request id, which can be empty.
func CheckRequestID(id string) error {
	if len(id) > MaxRequestID {
		return NewProblem(InvalidRequest, "request_id has %d bytes; the maximum is %d", len(id), MaxRequestID)
	}
	return checkText("request_id", id)
}

// CheckCost returns an [InvalidRequest] problem unless cost is between 1 and [MaxCost].
func CheckCost(cost int64) error {
	if cost < 1 {
		return NewProblem(InvalidRequest, "cost is %d; it must be at least 1", cost)
	}
	if cost > MaxCost {
		return NewProblem(InvalidRequest, "cost is %d; the maximum is %d", cost, MaxCost)
	}
	return nil
}

// CheckNodeID checks a node ID. Ids must work without quotes in file names, URLs, metric labels
// and logs.
func CheckNodeID(id string) error {
	if !isPlainName(id, MaxNodeID) {
		return NewProblem(InvalidRequest, "invalid node id %.80q; use 1 to %d of A-Z, a-z, 0-9, '.', '_' and '-'",
			id, MaxNodeID)
	}
	return nil
}

// isPlainName reports whether s has 1 to maxLen characters, all of them A-Z, a-z, 0-9, '.', '_' or '-'.
func isPlainName(s string, maxLen int) bool {
	ok := len(s) >= 1 && len(s) <= maxLen
	for _, r := range s {
		alnum := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		ok = ok && (alnum || r == '.' || r == '_' || r == '-')
	}
	return ok
}

// isPrintableASCII reports whether all bytes are from ' ' to '~'. It checks eight at a time, because every node runs it
// for every take.
func isPrintableASCII(s string) bool {
	const ones = 0x0101010101010101
	var outside uint64 // a byte's top bit is set if it, or one before it, is out of range
	for ; len(s) >= 8; s = s[8:] {
		w := binary.LittleEndian.Uint64([]byte(s[:8]))
		outside |= (w - ' '*ones) | (w + ones) | w
	}
	for i := range len(s) {
		outside |= uint64((s[i] - ' ') | (s[i] + 1) | s[i])
	}
	return outside&(0x80*ones) == 0
}

// checkText rejects invalid UTF-8 and control characters.
func checkText(what, s string) error {
	if isPrintableASCII(s) {
		return nil
	}
	for i, r := range s {
		switch {
		case r < 0x20 || r >= 0x7f && r <= 0x9f:
			return NewProblem(InvalidRequest, "%s has the control character %U at byte %d; remove it", what, r, i)
		case r == utf8.RuneError:
			if _, n := utf8.DecodeRuneInString(s[i:]); n == 1 {
				return NewProblem(InvalidRequest, "%s is not valid UTF-8 at byte %d", what, i)
			}
		}
	}
	return nil
}
