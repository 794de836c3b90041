package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/rlstore/rlstore/api"
)

// decodeJSON decodes body into v, a pointer to a struct. Unlike encoding/json, it rejects unknown
// fields (names are case-sensitive), duplicate fields, null and invalid Unicode. Errors name the
// field.
func decodeJSON(body []byte, v any) error {
	if t, ok := v.(*takeRequest); ok {
		if parseTake(body, t) {
			return nil
		}
		*t = takeRequest{}
	}
	return decodeStrictly(body, v)
}

func decodeStrictly(body []byte, v any) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return api.NewProblem(api.InvalidRequest, "the body is empty; send a JSON object")
	}
	if !utf8.Valid(body) {
		return api.NewProblem(api.InvalidRequest, "the body is not valid UTF-8")
	}
	if n := longestList(body); n > api.MaxBatch {
		return api.NewProblem(api.InvalidRequest, "the body has a list of %d values; the maximum is %d", n, api.MaxBatch)
	}
	var syntax *json.SyntaxError
	var mismatch *json.UnmarshalTypeError
	switch err := json.Unmarshal(body, v); {
	case errors.As(err, &syntax):
		return api.NewProblem(api.InvalidRequest, "invalid JSON at byte %[2]d: %[1]v", syntax, syntax.Offset)
	case errors.As(err, &mismatch):
		field := fieldAt(embeddedType.ReplaceAllString(mismatch.Field, ""))
		return api.NewProblem(api.InvalidRequest, "%s must be %s, not %.60s", field, kindNames[mismatch.Type.Kind()], mismatch.Value)
	case err != nil:
		return api.NewProblem(api.InvalidRequest, "%v", err)
	}
	if s := loneSurrogate(body); s != nil { // decoding replaces it, which could make different keys equal
		return api.NewProblem(api.InvalidRequest, "the body has %s, half of a surrogate pair, which is not a valid character", s)
	}
	if err := checkFields(json.NewDecoder(bytes.NewReader(body)), reflect.TypeOf(v), ""); err != nil {
		return api.NewProblem(api.InvalidRequest, "%v", err)
	}
	return nil
}

// embeddedType matches the names of embedded Go types, which encoding/json includes in the path of a field.
// Unlike our JSON fields, they have capital letters.
var embeddedType = regexp.MustCompile(`\w*[A-Z]\w*\.`)

// longestList returns the number of values in the longest array or object. Decoding many tiny values can take
// a hundred times as much memory as the body itself.
func longestList(body []byte) int {
	var commas [8]int // by depth; no valid body is nested this deeply
	most, depth, inString := 0, 0, false
	for i := 0; i < len(body); i++ {
		n := &commas[min(max(0, depth), len(commas)-1)]
		switch c := body[i]; {
		case c == '\\':
			i++ // part of a string
		case c == '"':
			inString = !inString
		case inString:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			*n = 0
			depth--
		case c == ',':
			*n++
			most = max(most, *n)
		}
	}
	return most + 1
}

// loneSurrogate returns the first unpaired surrogate escape in valid JSON, or nil.
func loneSurrogate(body []byte) []byte {
	for i := 0; ; {
		next := bytes.IndexByte(body[i:], '\\')
		if next < 0 {
			return nil
		}
		i += next
		switch first, second := surrogate(body[i:]); {
		case !first && !second:
			i += 2
		case first && isSecondHalf(body[i+6:]):
			i += 12
		default:
			return body[i : i+6]
		}
	}
}

// surrogate reports whether s begins with the escaped first or second half of a surrogate pair.
func surrogate(s []byte) (first, second bool) {
	if len(s) < 6 || s[0] != '\\' || s[1] != 'u' || s[2] != 'd' && s[2] != 'D' {
		return false, false
	}
	return strings.IndexByte("89abAB", s[3]) >= 0, strings.IndexByte("cdefCDEF", s[3]) >= 0
}

func isSecondHalf(s []byte) bool { _, second := surrogate(s); return second }

var kindNames = map[reflect.Kind]string{
	reflect.Struct: "an object", reflect.Map: "an object", reflect.Slice: "an array", reflect.String: "a string",
	reflect.Bool: "true or false", reflect.Int64: "a whole number below 2^63",
}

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
