package httpapi

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxTakeBytes exceeds the size of any valid take without escapes.
const maxTakeBytes = 4 << 10

// parseTake is the fast path for the usual body of a take: a flat object of strings without escapes, and
// maybe a cost. It returns false for any other body, valid or not. Without it, a take that is decided from
// memory is about 17% slower.
func parseTake(body []byte, t *takeRequest) bool {
	if len(body) > maxTakeBytes || !utf8.Valid(body) || bytes.ContainsFunc(body, func(r rune) bool { return r < ' ' || r == '\\' }) {
		return false
	}
	pieces := strings.Split(string(body), `"`) // every other piece is a string
	// after returns the text between string i and the next string, such as ":" or ",".
	after := func(i int) string {
		if i+1 >= len(pieces) {
			return ""
		}
		return strings.Trim(pieces[i+1], " ")
	}
	i, next := 1, ","
	for ; next == ","; i += 2 {
		if i >= len(pieces) {
			return false
		}
		var field **string
		switch next = after(i); pieces[i] {
		case "policy":
			field = &t.Policy
		case "key":
			field = &t.Key
		case "request_id":
			field = &t.RequestID
		case "cost": // next is ":3," or ":3}"
			if t.Cost != nil || len(next) < 3 || next[0] != ':' {
				return false
			}
			digits := strings.Trim(next[1:len(next)-1], " ")
			cost, err := strconv.ParseInt(digits, 10, 64)
			if err != nil || digits[0] < '1' || digits[0] > '9' {
				return false
			}
			t.Cost, next = &cost, next[len(next)-1:]
			continue
		default:
			return false
		}
		if *field != nil || next != ":" || i+2 >= len(pieces) {
			return false
		}
		i += 2
		*field, next = &pieces[i], after(i)
	}
	return next == "}" && i == len(pieces) && strings.Trim(pieces[0], " ") == "{"
}
