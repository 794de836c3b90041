package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"regexp"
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
		return api.NewProblem(api.InvalidRequest, "%s must be %s, not a JSON %.60s", field, kindNames[mismatch.Type.Kind()], mismatch.Value)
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
