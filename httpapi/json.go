package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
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
		return api.NewProblem(api.InvalidRequest, "%s must be %s, not %.60s", fieldAt(embedded.ReplaceAllString(mismatch.Field, "")), kindNames[mismatch.Type.Kind()], mismatch.Value)
	case err != nil:
		return api.NewProblem(api.InvalidRequest, "%v", err)
	}
	if s := halfSurrogate(body); s != nil { // decoding replaces it, which could make different keys equal
		return api.NewProblem(api.InvalidRequest, "the body has %s, half of a surrogate pair, which is not a valid character", s)
	}
	if err := checkFields(json.NewDecoder(bytes.NewReader(body)), reflect.TypeOf(v), ""); err != nil {
		return api.NewProblem(api.InvalidRequest, "%v", err)
	}
	return nil
}

// maxTake is more than the longest valid take without escapes needs.
const maxTake = 4 << 10

// parseTake quickly parses the usual body of a take: a flat object with strings without escapes, and
// maybe a cost. It returns false for any other body, valid or not. With encoding/json alone, a take
// answered from memory takes a sixth longer.
func parseTake(body []byte, t *takeRequest) bool {
	if len(body) > maxTake || !utf8.Valid(body) || bytes.ContainsFunc(body, func(r rune) bool { return r < ' ' || r == '\\' }) {
		return false
	}
	pieces := strings.Split(string(body), `"`) // every other piece is a string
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
		var text **string
		switch next = after(i); pieces[i] {
		case "policy":
			text = &t.Policy
		case "key":
			text = &t.Key
		case "request_id":
			text = &t.RequestID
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
		if *text != nil || next != ":" || i+2 >= len(pieces) {
			return false
		}
		i += 2
		*text, next = &pieces[i], after(i)
	}
	return next == "}" && i == len(pieces) && strings.Trim(pieces[0], " ") == "{"
}

// embedded matches the names of embedded Go types, which encoding/json includes in the path of a field.
// Unlike our JSON fields, they have capital letters.
var embedded = regexp.MustCompile(`\w*[A-Z]\w*\.`)

// longestList returns the number of values in the longest list or object. A short body can have so many that
// they need a hundred times its memory when they are decoded.
func longestList(body []byte) int {
	var commas [8]int // by depth; valid bodies are less deep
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

// halfSurrogate returns the first escaped half of a surrogate pair in valid JSON, or nil.
func halfSurrogate(body []byte) []byte {
	for i := 0; ; {
		next := bytes.IndexByte(body[i:], '\\')
		if next < 0 {
			return nil
		}
		i += next
		switch first, second := surrogate(body[i:]); {
		case !first && !second:
			i += 2
		case first && isSecond(body[i+6:]):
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

func isSecond(s []byte) bool { _, second := surrogate(s); return second }

var kindNames = map[reflect.Kind]string{
	reflect.Struct: "an object", reflect.Map: "an object", reflect.Slice: "an array", reflect.String: "a string",
	reflect.Bool: "true or false", reflect.Int64: "a whole number below 2^63",
}

var rawMessage = reflect.TypeFor[json.RawMessage]()

// checkFields reads the next value and checks its fields. encoding/json has already decoded it as t.
func checkFields(dec *json.Decoder, t reflect.Type, path string) error {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t == rawMessage { // checked later, when it is parsed
		var raw json.RawMessage
		if err := dec.Decode(&raw); err != nil || string(raw) != "null" {
			return err
		}
		return errNull(path)
	}
	token, err := dec.Token()
	switch {
	case err != nil:
		return err
	case token == nil:
		return errNull(path)
	case token == json.Delim('['):
		for i := 0; dec.More(); i++ {
			if err := checkFields(dec, t.Elem(), fmt.Sprintf("%s[%d]", path, i)); err != nil {
				return err
			}
		}
	case t.Kind() == reflect.Map:
		for seen := map[json.Token]bool{}; dec.More(); {
			key, _ := dec.Token() // the next call returns the error, too
			at := fmt.Sprintf("%s.%.80s", path, key)
			if seen[key] {
				return fmt.Errorf("duplicate field %s", at)
			}
			seen[key] = true
			if err := checkFields(dec, t.Elem(), at); err != nil {
				return err
			}
		}
	case token == json.Delim('{'):
		fields := jsonFields(t)
		seen := make([]bool, len(fields))
		for dec.More() {
			key, err := dec.Token()
			if err != nil {
				return err
			}
			at := strings.TrimPrefix(fmt.Sprintf("%s.%.80s", path, key), ".")
			i := slices.IndexFunc(fields, func(f reflect.StructField) bool { return f.Name == key })
			switch {
			case i < 0 && len(fields) == 0:
				return fmt.Errorf("unknown field %s; this request has no fields", at)
			case i < 0:
				return fmt.Errorf("unknown field %s; use %s", at, strings.Join(fieldNames(fields), ", "))
			case seen[i]:
				return fmt.Errorf("duplicate field %s", at)
			}
			seen[i] = true
			if err := checkFields(dec, fields[i].Type, at); err != nil {
				return err
			}
		}
	default:
		return nil
	}
	_, err = dec.Token() // the end of the array or object
	return err
}

func errNull(path string) error {
	return fmt.Errorf("%s can't be null; remove it or set a value", fieldAt(path))
}

// fieldAt returns the path of a field for an error message.
func fieldAt(path string) string {
	if path == "" {
		return "the body"
	}
	return path
}

var fieldsOf sync.Map // results of jsonFields by reflect.Type

// jsonFields returns the fields of a struct, with their JSON names.
func jsonFields(t reflect.Type) []reflect.StructField {
	if known, ok := fieldsOf.Load(t); ok {
		return known.([]reflect.StructField)
	}
	var fields []reflect.StructField
	for _, f := range reflect.VisibleFields(t) {
		if !f.Anonymous {
			f.Name, _, _ = strings.Cut(f.Tag.Get("json"), ",")
			fields = append(fields, f)
		}
	}
	fieldsOf.Store(t, fields)
	return fields
}

func fieldNames(fields []reflect.StructField) (names []string) {
	for _, f := range fields {
		names = append(names, f.Name)
	}
	return names
}
