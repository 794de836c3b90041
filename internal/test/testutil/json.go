package testutil

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// KeepsJSON checks that a T reads stored JSON and writes it back unchanged, apart from white space. If T is a struct,
// the JSON must set all its fields, so that none can be renamed unnoticed.
func KeepsJSON[T any](t testing.TB, recorded string) {
	t.Helper()
	var want bytes.Buffer
	Must(t, json.Compact(&want, []byte(recorded)))
	if got := rewriteJSON[T](t, recorded); got != want.String() {
		t.Errorf("%v is now written as\n%s\nbut was recorded as\n%s", reflect.TypeFor[T](), got, &want)
	}
}

// SharesJSON is like [KeepsJSON] for a message between this version and the last release, so the order of the fields
// doesn't matter. Nodes ignore unknown fields. A field can therefore be added to the recording if this version works
// without it, and removed once the last release doesn't read it.
func SharesJSON[T any](t testing.TB, recorded string) {
	t.Helper()
	decode := func(text string) (value any) {
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber() // a float64 would round timestamps
		Must(t, decoder.Decode(&value))
		return value
	}
	if got := rewriteJSON[T](t, recorded); !reflect.DeepEqual(decode(got), decode(recorded)) {
		t.Errorf("%v is now sent as\n%s\nbut the last release expects\n%s", reflect.TypeFor[T](), got, recorded)
	}
}

// rewriteJSON decodes a T and encodes it again. It fails the test if a field of a struct stays unset.
func rewriteJSON[T any](t testing.TB, recorded string) string {
	t.Helper()
	var value T
	Must(t, json.Unmarshal([]byte(recorded), &value))
	if v := reflect.ValueOf(value); v.Kind() == reflect.Struct {
		for field, content := range v.Fields() {
			if field.IsExported() && field.Tag.Get("json") != "-" && content.IsZero() {
				t.Errorf("the recorded %T doesn't set %s", value, field.Name)
			}
		}
	}
	text, err := json.Marshal(value)
	Must(t, err)
	return string(text)
}
