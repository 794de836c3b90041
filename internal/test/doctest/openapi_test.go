//go:build check

package doctest

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var pathParameter = regexp.MustCompile(`\{[a-z]+\}`)

func TestOpenAPIHasEveryRouteAndNoOther(t *testing.T) {
	o := readOpenAPI(t)
	var have, documented []string
	queries := map[string][]string{} // by route
	for _, r := range httpapi.Routes {
		have = append(have, r.Method+" "+r.Path+" "+r.Name)
		queries[r.Name] = r.Query
	}
	for path, item := range o.at("paths") {
		for method, op := range item.(map[string]any) {
			op := op.(map[string]any)
			documented = append(documented, fmt.Sprint(strings.ToUpper(method), " ", path, " ", op["operationId"]))
			query := o.checkOperation(path, op)
			known := slices.Sorted(slices.Values(queries[op["operationId"].(string)]))
			slices.Sort(query)
			if !slices.Equal(query, known) {
				t.Errorf("%s %s accepts the parameters %v, but openapi.yaml lists %v", method, path, known, query)
			}
		}
	}
	CheckDocumented(t, "openapi.yaml", "route", have, documented)
}

// checkOperation checks that an operation describes its path parameters and its errors. It
// returns the query parameters.
func (o *openAPI) checkOperation(path string, op map[string]any) (query []string) {
	in := map[string]bool{}
	list, _ := op["parameters"].([]any)
	for _, p := range list {
		p := o.follow(p.(map[string]any))
		if p["in"] == "path" {
			in["{"+p["name"].(string)+"}"] = true
		}
		if p["in"] == "query" {
			query = append(query, p["name"].(string))
		}
	}
	for _, name := range pathParameter.FindAllString(path, -1) {
		if !in[name] {
			o.t.Errorf("%s: the parameter %s is missing", path, name)
		}
		delete(in, name)
	}
	if len(in) > 0 {
		o.t.Errorf("%s: the parameters %v are not in the path", path, in)
	}
	responses := op["responses"].(map[string]any)
	if responses["default"] == nil {
		o.t.Errorf("%s: the default response for errors is missing", path)
	}
	for _, r := range responses {
		o.follow(r.(map[string]any)) // fails if the reference is broken
	}
	return query
}

func TestOpenAPIHasEveryProblemCode(t *testing.T) {
	o := readOpenAPI(t)
	var have, documented []string
	for _, c := range api.Codes {
		have = append(have, string(c.Code))
	}
	for _, c := range o.at("components", "schemas", "Code")["enum"].([]any) {
		documented = append(documented, c.(string))
	}
	CheckDocumented(t, "openapi.yaml", "code", have, documented)
}

// TestOpenAPIHasEveryField compares the schemas with the Go types that they describe.
func TestOpenAPIHasEveryField(t *testing.T) {
	o := readOpenAPI(t)
	types := map[string]any{
		"PolicyDocument": api.Policy{}, "LimitDocument": api.Limit{}, "Node": api.ClusterNode{},
		"Shard": api.ShardStatus{}, "Replica": api.MemberStatus{},
	}
	for _, v := range []any{ // these have the same name as their schema
		api.ResetRequest{}, api.UnblockResponse{}, api.PauseRequest{}, api.PauseResponse{},
		api.CreditRequest{}, api.VoidRequest{}, api.Grant{}, api.CreditResponse{}, api.CreditList{},
		api.TakeRequest{}, api.BatchRequest{}, api.KeyRequest{}, api.RefundRequest{}, api.Decision{}, api.LimitState{},
		api.Webhook{}, api.Warning{}, api.WebhookStatus{},
		api.Commit{}, api.PeekResponse{}, api.RefundResponse{}, api.ResetResponse{}, api.BatchResponse{},
		api.ReservationRequest{}, api.ReservationResponse{}, api.SettleRequest{}, api.SettleResponse{},
		api.PermitRequest{}, api.PermitResponse{}, api.RenewRequest{}, api.RenewResponse{}, api.ReleaseResponse{},
		api.ExplainRequest{}, api.Explanation{}, api.Layer{},
		api.Limit{}, api.Policy{}, api.PolicyList{}, api.OverrideList{},
		api.OverrideID{}, api.OverrideEdit{}, api.OverrideEditResult{}, api.ReplacedOverrides{},
		api.PolicyRevision{}, api.RevisionList{}, api.RevertRequest{}, api.Enforcement{}, api.Cluster{}, api.SlotMap{},
		api.SlotRange{}, api.MemberRequest{}, api.TransferRequest{}, api.NewToken{}, api.Token{}, api.CreatedToken{},
		api.TokenList{}, api.Auth{}, api.RejectedCaller{}, api.TransferResponse{}, api.Event{}, api.Version{},
		api.FieldError{}, api.Problem{}, api.Settings{}, api.SplitRequest{}, api.SplitResponse{}, api.Overload{},
	} {
		types[reflect.TypeOf(v).Name()] = v
	}
	for name, v := range types {
		var have []string
		for _, f := range reflect.VisibleFields(reflect.TypeOf(v)) {
			tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if tag != "" && tag != "-" {
				have = append(have, tag)
			}
		}
		documented := slices.Sorted(maps.Keys(o.at("components", "schemas", name, "properties")))
		slices.Sort(have)
		have = slices.Compact(have)
		if !slices.Equal(have, documented) {
			t.Errorf("%s has the fields %v, but openapi.yaml lists %v", name, have, documented)
		}
	}
}

func TestEveryResponseMayGainFields(t *testing.T) {
	o, seen := readOpenAPI(t), map[string]bool{}
	var walk func(at string, node any)
	walk = func(at string, node any) {
		switch node := node.(type) {
		case []any:
			for _, item := range node {
				walk(at, item)
			}
		case map[string]any:
			if node["additionalProperties"] == false {
				t.Errorf("%s is in a response, but rejects new fields; remove its additionalProperties", at)
			}
			if ref, ok := node["$ref"].(string); ok && !seen[ref] {
				seen[ref] = true
				walk(ref, o.follow(node))
			}
			for _, child := range node {
				walk(at, child)
			}
		}
	}
	for path := range o.at("paths") {
		for method := range o.at("paths", path) {
			walk(method+" "+path, o.at("paths", path, method, "responses"))
		}
	}
	testutil.Equal(t, "a nested schema was checked", seen["#/components/schemas/Commit"], true)
}

func TestAnUndocumentedFieldFailsTheCheckOfAResponse(t *testing.T) {
	o := readOpenAPI(t)
	response := o.follow(o.at("paths", "/v1/reset", "post", "responses", "200"))
	testutil.Must(t, o.checkBody(response, "application/json", []byte(`{"reset":true}`)))
	err := o.checkBody(response, "application/json", []byte(`{"reset":true,"surprise":1}`))
	testutil.Contains(t, "the error", fmt.Sprint(err), "surprise")
}

// A generated client hides the fields that its schema lacks.
func TestADenialHasTheFieldsOfADecisionAndAProblem(t *testing.T) {
	o := readOpenAPI(t)
	for _, part := range []string{"Decision", "Problem"} {
		for field := range o.at("components", "schemas", part, "properties") {
			if o.at("components", "schemas", "Denial", "properties", field) == nil {
				t.Errorf("Denial lacks the field %s of %s", field, part)
			}
		}
	}
}
