package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"regexp"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// decodeJSON decodes body into v, a pointer to a struct. It rejects unknown and duplicate fields, null and
// invalid Unicode. Errors name the field.
func decodeJSON(body []byte, v any) error {
	err := checkNullsAndLengths(body)
	if err == nil {
		err = json.Unmarshal(body, v, json.RejectUnknownMembers(true))
	}
	if e, ok := errors.AsType[*json.SemanticError](err); ok && e.JSONKind == '0' { // rare, and slower to decode
		reflect.ValueOf(v).Elem().SetZero()
		err = json.Unmarshal(body, v, json.RejectUnknownMembers(true), wholeFloats)
	}
	if err != nil {
		return api.NewProblem(api.InvalidRequest, "%s", describeJSONError(err, body))
	}
	return nil
}

// wholeFloats accepts 5000.0 and 5e3 for an integer, as JSON Schema does. Many languages write the result of a division so.
var wholeFloats = json.WithUnmarshalers(json.JoinUnmarshalers(
	json.UnmarshalFunc(unmarshalWhole[int]), json.UnmarshalFunc(unmarshalWhole[int64]), json.UnmarshalFunc(unmarshalWhole[uint64])))

// shortNumber bounds the work for an exact conversion.
var shortNumber = regexp.MustCompile(`^-?[\d.]{1,40}([eE][+-]?\d{1,2})?$`)

func unmarshalWhole[T int | int64 | uint64](text []byte, n *T) error {
	if shortNumber.Match(text) {
		if r, ok := new(big.Rat).SetString(string(text)); ok && r.IsInt() {
			text = r.Num().Append(nil, 10)
		}
	}
	return json.Unmarshal(text, n)
}

// checkNullsAndLengths rejects empty bodies, null and very long lists. Once decoded, a list of tiny values can take a
// hundred times as much memory as the body.
func checkNullsAndLengths(body []byte) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return errors.New("the body is empty; send a JSON object")
	}
	if len(body) < api.MaxBatch && !bytes.Contains(body, []byte("null")) {
		return nil
	}
	dec := jsontext.NewDecoder(bytes.NewBuffer(body))
	for {
		token, err := dec.ReadToken()
		if err != nil {
			return err
		}
		if token.Kind() == 'n' {
			return fmt.Errorf("%s can't be null; remove it or set a value", fieldPath(dec.StackPointer()))
		}
		if dec.StackDepth() == 0 {
			return nil
		}
		if _, length := dec.StackIndex(dec.StackDepth()); length > api.MaxBatch {
			return fmt.Errorf("%s has at least %d values; the maximum is %d",
				fieldPath(dec.StackPointer().Parent()), length, api.MaxBatch)
		}
	}
}

// describeJSONError explains an error without mentioning Go types.
func describeJSONError(err error, body []byte) string {
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		if e.Err == jsontext.ErrDuplicateName {
			return "duplicate field " + fieldPath(e.JSONPointer)
		}
		if at := int(e.ByteOffset); at > 0 && at < len(body) && leadingZero.Match(body[max(0, at-2):at+1]) {
			return fmt.Sprintf("invalid JSON at byte %d: a number can't begin with 0; write 8 instead of 08", at-1)
		}
		return fmt.Sprintf("invalid JSON at byte %d: %v", e.ByteOffset, e.Err)
	}
	e, ok := errors.AsType[*json.SemanticError](err)
	if !ok {
		return err.Error()
	}
	field := fieldPath(e.JSONPointer)
	switch advice := adviceForField[e.JSONPointer.LastToken()]; {
	case e.Err == json.ErrUnknownName && e.GoType == reflect.TypeFor[takeBody]() && advice != "":
		return describeForeignField(field, advice)
	case e.Err == json.ErrUnknownName && e.GoType.NumField() == 0:
		return fmt.Sprintf("unknown field %s; this request has no fields", field)
	case e.Err == json.ErrUnknownName:
		return fmt.Sprintf("unknown field %s; use %s", field, describe.Or(fieldNames(e.GoType)))
	case field == "ttl" && e.JSONKind == '0' && e.GoType.Kind() == reflect.String:
		return `ttl must be a string with a unit, such as "30s"`
	case e.Err != nil && e.GoType.PkgPath() != "": // a type that parses itself, such as a duration
		return fmt.Sprintf("%s: %v", field, e.Err)
	}
	if e.JSONKind == '"' && e.GoType.Kind() == reflect.Int64 {
		return field + " must be a whole number, without quotes"
	}
	return fmt.Sprintf("%s must be %s", field, kindNames[e.GoType.Kind()])
}

var leadingZero = regexp.MustCompile(`^[^\d"]0\d$`)

var kindNames = map[reflect.Kind]string{
	reflect.Struct: "an object",
	reflect.Map:    "an object",
	reflect.Slice:  "an array",
	reflect.String: "a string",
	reflect.Bool:   "true or false",
	reflect.Int:    "a whole number",
	reflect.Int64:  "a whole number below 2^63",
	reflect.Uint32: "a whole number from 0 to 2^32-1",
	reflect.Uint64: "a positive whole number",
}

var arrayIndex = regexp.MustCompile(`/(\d+)\b`)

// fieldPath turns "/requests/0/key" into "requests[0].key".
func fieldPath(p jsontext.Pointer) string {
	path := arrayIndex.ReplaceAllString(fmt.Sprintf("%.100s", p), "[$1]")
	return cmp.Or(strings.ReplaceAll(strings.TrimPrefix(path, "/"), "/", "."), "the body")
}

// fieldNames returns the JSON names of a struct's fields.
func fieldNames(t reflect.Type) (names []string) {
	for _, f := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			names = append(names, name)
		}
	}
	return names
}
