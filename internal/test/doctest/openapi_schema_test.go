//go:build check

package doctest

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// openAPI is openapi.yaml, decoded into maps and slices.
type openAPI struct {
	t   testing.TB
	doc map[string]any
}

func readOpenAPI(t testing.TB) *openAPI {
	o := &openAPI{t: t}
	testutil.Must(t, yaml.Unmarshal(rlstore.OpenAPI, &o.doc))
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
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(body))
	if err != nil {
		return err
	}
	components := map[string]any{"schemas": o.closedSchemas()}
	root := map[string]any{"components": components, "allOf": []any{c["schema"]}}
	compiler := jsonschema.NewCompiler()
	testutil.Must(o.t, compiler.AddResource("body.json", root))
	return compiler.MustCompile("body.json").Validate(value)
}

// closedSchemas returns schemas that reject undocumented fields. The published ones must let responses gain fields.
func (o *openAPI) closedSchemas() map[string]any {
	schemas := maps.Clone(o.at("components", "schemas"))
	for name := range schemas {
		schema := maps.Clone(o.at("components", "schemas", name))
		if schema["properties"] != nil && schema["additionalProperties"] == nil {
			schema["additionalProperties"] = false
		}
		schemas[name] = schema
	}
	return schemas
}
