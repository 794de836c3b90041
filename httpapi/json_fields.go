package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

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
	case token == json.Delim('{'):
		if err := checkObject(dec, t, path); err != nil {
			return err
		}
	default:
		return nil
	}
	_, err = dec.Token() // the end of the array or object
	return err
}

// checkObject checks the members of an object that was decoded as t, a struct or a map.
func checkObject(dec *json.Decoder, t reflect.Type, path string) error {
	seen := map[string]bool{}
	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return err
		}
		name := key.(string)
		at := strings.TrimPrefix(fmt.Sprintf("%s.%.80s", path, key), ".")
		if seen[name] {
			return fmt.Errorf("duplicate field %s", at)
		}
		seen[name] = true
		member, err := memberType(t, name, at)
		if err != nil {
			return err
		}
		if err := checkFields(dec, member, at); err != nil {
			return err
		}
	}
	return nil
}

// memberType returns the type of a struct's field or of a map's values.
func memberType(t reflect.Type, name, path string) (reflect.Type, error) {
	if t.Kind() == reflect.Map {
		return t.Elem(), nil
	}
	fields := jsonFields(t)
	if len(fields) == 0 {
		return nil, fmt.Errorf("unknown field %s; this request has no fields", path)
	}
	i := slices.IndexFunc(fields, func(f reflect.StructField) bool { return f.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("unknown field %s; use %s", path, strings.Join(fieldNames(fields), ", "))
	}
	return fields[i].Type, nil
}

func errNull(path string) error {
	return fmt.Errorf("%s can't be null; remove it or set a value", fieldAt(path))
}

func fieldAt(path string) string { return cmp.Or(path, "the body") }

var fieldCache sync.Map // results of jsonFields by reflect.Type

// jsonFields returns the fields of a struct, with their JSON names.
func jsonFields(t reflect.Type) []reflect.StructField {
	if known, ok := fieldCache.Load(t); ok {
		return known.([]reflect.StructField)
	}
	var fields []reflect.StructField
	for _, f := range reflect.VisibleFields(t) {
		if !f.Anonymous {
			f.Name, _, _ = strings.Cut(f.Tag.Get("json"), ",")
			fields = append(fields, f)
		}
	}
	fieldCache.Store(t, fields)
	return fields
}

func fieldNames(fields []reflect.StructField) (names []string) {
	for _, f := range fields {
		names = append(names, f.Name)
	}
	return names
}
