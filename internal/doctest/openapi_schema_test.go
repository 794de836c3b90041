package doctest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore"
)

// openAPI is openapi.yaml, decoded into maps and slices.
type openAPI struct {
	t   testing.TB
	doc map[string]any
}

func readOpenAPI(t testing.TB) *openAPI {
	o := &openAPI{t: t}
	if err := yaml.Unmarshal(rlstore.OpenAPI, &o.doc); err != nil {
		t.Fatal(err)
	}
	return o
}

// at follows keys through nested mappings. It returns nil if one is missing.
func (o *openAPI) at(keys ...string) map[string]any {
	m := o.doc
	for _, k := range keys {
		m, _ = m[k].(map[string]any)
	}
	return m
}

// follow resolves a reference.
func (o *openAPI) follow(m map[string]any) map[string]any {
	ref, ok := m["$ref"].(string)
	if !ok {
		return m
	}
	path, ok := strings.CutPrefix(ref, "#/")
	target := o.at(strings.Split(path, "/")...)
	if !ok || target == nil {
		o.t.Fatalf("openapi.yaml: nothing is at %q", ref)
	}
	return target
}

// operation finds the operation for a request. A literal part of a path wins over a parameter.
func (o *openAPI) operation(method, target string) (path string, op map[string]any) {
	target, _, _ = strings.Cut(target, "?")
	for template, item := range o.at("paths") {
		pattern := regexp.QuoteMeta(template)
		pattern = strings.ReplaceAll(pattern, `\{name\}`, `[^/]+(/[^/]+)?`)
		pattern = regexp.MustCompile(`\\\{[a-z]+\\\}`).ReplaceAllString(pattern, `[^/]+`)
		found, ok := item.(map[string]any)[strings.ToLower(method)].(map[string]any)
		if ok && regexp.MustCompile("^"+pattern+"$").MatchString(target) && len(template) > len(path) {
			path, op = template, found
		}
	}
	return path, op
}

// checkExchange checks a request and its response against openapi.yaml.
func (o *openAPI) checkExchange(x *exchange, res *http.Response, answer []byte) error {
	status, answerMedia := res.StatusCode, res.Header.Get("Content-Type")
	path, op := o.operation(x.method, x.target)
	if op == nil && status != http.StatusNotFound && status != http.StatusMethodNotAllowed {
		return fmt.Errorf("openapi.yaml has no %s %s", x.method, x.target)
	}
	if op == nil {
		return o.checkBody(o.at("components", "responses", "Problem"), answerMedia, answer)
	}
	if status < 300 && x.body != "" {
		request, _ := op["requestBody"].(map[string]any)
		if err := o.checkBody(request, x.header.Get("Content-Type"), []byte(x.body)); err != nil {
			return fmt.Errorf("the request: %w", err)
		}
	}
	response, ok := op["responses"].(map[string]any)[fmt.Sprint(status)].(map[string]any)
	if !ok {
		if status < 400 {
			return fmt.Errorf("%s %s can't answer %d", x.method, path, status)
		}
		response = op["responses"].(map[string]any)["default"].(map[string]any)
	}
	response = o.follow(response)
	if len(answer) == 0 {
		return nil
	}
	return o.checkBody(response, answerMedia, answer)
}

// checkBody checks a body against the description of a request or a response.
func (o *openAPI) checkBody(spec map[string]any, media string, body []byte) error {
	media, _, _ = strings.Cut(media, ";")
	content, _ := spec["content"].(map[string]any)
	c, ok := content[media].(map[string]any)
	if !ok {
		return fmt.Errorf("the media type %s is not listed", media)
	}
	if !strings.HasSuffix(media, "json") {
		return nil
	}
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.UseNumber()
	var v any
	if err := dec.Decode(&v); err != nil {
		return err
	}
	return o.validate(c["schema"].(map[string]any), v, "")
}

// validate returns an error if v doesn't match a schema.
func (o *openAPI) validate(s map[string]any, v any, at string) error {
	s = o.follow(s)
	o.checkSchema(s)
	if alternatives, ok := s["anyOf"].([]any); ok {
		var errs []string
		for _, one := range alternatives {
			err := o.validate(one.(map[string]any), v, at)
			if err == nil {
				return nil
			}
			errs = append(errs, err.Error())
		}
		return fmt.Errorf("%s: no alternative matches: %s", at, strings.Join(errs, "; "))
	}
	if enum, ok := s["enum"].([]any); ok && !slices.Contains(enum, v) {
		return fmt.Errorf("%s: %v is not one of %v", at, v, enum)
	}
	if !hasType(s["type"], v) {
		return fmt.Errorf("%s: %v is not of the type %v", at, v, s["type"])
	}
	between := func(n int, low, high string) error {
		if l, ok := s[low].(int); ok && n < l {
			return fmt.Errorf("%s: %v is below %s %d", at, v, low, l)
		}
		if h, ok := s[high].(int); ok && n > h {
			return fmt.Errorf("%s: %v is above %s %d", at, v, high, h)
		}
		return nil
	}
	switch v := v.(type) {
	case string:
		if p, ok := s["pattern"].(string); ok && !regexp.MustCompile(p).MatchString(v) {
			return fmt.Errorf("%s: %q does not match %s", at, v, p)
		}
		return between(len(v), "minLength", "maxLength")
	case json.Number:
		n, _ := v.Int64()
		return between(int(n), "minimum", "maximum")
	case []any:
		for i, e := range v {
			if err := o.validate(s["items"].(map[string]any), e, fmt.Sprintf("%s[%d]", at, i)); err != nil {
				return err
			}
		}
		return between(len(v), "minItems", "maxItems")
	case map[string]any:
		properties, _ := s["properties"].(map[string]any)
		for name, e := range v {
			p, ok := properties[name].(map[string]any)
			if !ok {
				return fmt.Errorf("%s: there is no field %q", at, name)
			}
			if err := o.validate(p, e, at+"."+name); err != nil {
				return err
			}
		}
		required, _ := s["required"].([]any)
		for _, name := range required {
			if _, ok := v[name.(string)]; !ok {
				return fmt.Errorf("%s: the field %q is missing", at, name)
			}
		}
	}
	return nil
}

// hasType reports whether v has one of the schema's types.
func hasType(want any, v any) bool {
	kind := "null"
	switch v := v.(type) {
	case string:
		kind = "string"
	case bool:
		kind = "boolean"
	case []any:
		kind = "array"
	case map[string]any:
		kind = "object"
	case json.Number:
		if _, err := v.Int64(); err == nil {
			kind = "integer"
		} else {
			kind = "number"
		}
	}
	switch want := want.(type) {
	case nil: // only an enum
		return true
	case []any:
		return slices.Contains(want, any(kind))
	default:
		return want == kind
	}
}

// checkSchema fails if a schema uses a keyword that validate ignores.
func (o *openAPI) checkSchema(s map[string]any) {
	known := []string{"$ref", "description", "default", "format", "type", "properties", "required", "additionalProperties",
		"items", "enum", "anyOf", "pattern", "minimum", "maximum", "minItems", "maxItems", "minLength", "maxLength"}
	for k := range s {
		if !slices.Contains(known, k) {
			o.t.Errorf("openapi.yaml: the keyword %q in %v is not checked", k, s)
		}
	}
}
