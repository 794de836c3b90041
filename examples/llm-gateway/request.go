package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"strings"

	"github.com/rlstore/rlstore/client/rlcost"
)

var (
	errAPIKey  = errors.New("the API key is not valid")
	errRequest = errors.New("invalid request")
)

func (c *config) customerOf(r *http.Request) (_ customer, ok bool) {
	key := cmp.Or(r.Header.Get("X-Api-Key"), strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
	found, ok := c.Customers[key]
	return found, ok
}

// price finds the customer, estimates the cost, and prepares the request for the provider.
func (c *config) price(r *http.Request) (charge rlcost.Charge, err error) {
	customer, ok := c.customerOf(r)
	if !ok {
		return charge, errAPIKey
	}
	keepOnly(r.Header, requestHeaders)
	if isAnthropic(r) {
		r.Header.Set("X-Api-Key", os.Getenv("ANTHROPIC_API_KEY"))
	} else {
		r.Header.Set("Authorization", "Bearer "+os.Getenv("OPENAI_API_KEY"))
	}
	req, err := readRequest(r.Body)
	if err != nil {
		return charge, fmt.Errorf("%w: %w", errRequest, err)
	}
	prices := prices{main: c.Models[req.model], named: map[string]model{}}
	for _, name := range append([]string{req.model}, req.models...) {
		if prices.named[name], ok = c.Models[name]; !ok {
			return charge, fmt.Errorf("%w: this gateway doesn't offer the model %q", errRequest, name)
		}
	}
	isResponses := strings.HasSuffix(r.URL.Path, responsesPath)
	output, outputField := max(req.maxTokens, req.maxCompletionTokens), "max_completion_tokens"
	if isResponses {
		output, outputField = req.maxOutputTokens, "max_output_tokens"
	}
	if output == 0 && !isAnthropic(r) { // without a maximum, the cost could exceed any estimate
		output = cmp.Or(prices.main.MaxTokens, 4096)
		req.fields[outputField] = fmt.Append(nil, output)
	}
	reply := relay{
		prices: prices,
		estimate: usage{
			Input:  int64((req.size-req.mediaBytes)/bytesPerToken + req.mediaTokens),
			Output: int64(max(output, req.maxFallbackTokens)) * int64(max(1, req.n)),
		},
		hideUsage: req.stream && !isAnthropic(r) && !isResponses && !req.options["include_usage"],
	}
	if reply.hideUsage {
		options := map[string]bool{}
		maps.Copy(options, req.options)
		options["include_usage"] = true
		req.fields["stream_options"], _ = json.Marshal(options)
	}
	body, err := json.Marshal(req.fields)
	r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
	estimate := costs(reply.estimate.tokens(), prices.highest(reply.estimate))
	return rlcost.Charge{
		Policy: customer.Policy, Key: customer.Name, Also: customer.Also, Priority: customer.Priority,
		Estimate: estimate, Relay: reply.copy,
	}, err
}

// request is the body of a customer's request, with the fields that affect its cost.
type request struct {
	content
	fields  map[string]json.RawMessage
	size    int
	model   string
	stream  bool
	options map[string]bool
	n       uint8 // number of completions

	maxTokens, maxCompletionTokens, maxOutputTokens, maxFallbackTokens uint32
}

// readRequest doesn't decode into a struct, which would ignore case. A customer could then show us a cheap
// "Model" and the provider an expensive "model".
func readRequest(body io.Reader) (r request, err error) {
	if body == nil {
		return r, errors.New("the body is empty")
	}
	text, err := io.ReadAll(body)
	if err := cmp.Or(err, json.Unmarshal(text, &r.fields)); err != nil { // this also limits the depth
		return r, err
	}
	r.size = len(text)
	if string(r.fields["fallbacks"]) == `"default"` {
		return r, errors.New(`fallbacks can't be "default", which may use any model; list the models instead`)
	}
	var background bool
	var fallbacks []map[string]json.RawMessage
	var tools []any
	if err := readFields(r.fields, object{
		"model": &r.model, "stream": &r.stream, "stream_options": &r.options, "n": &r.n,
		"max_tokens": &r.maxTokens, "max_completion_tokens": &r.maxCompletionTokens,
		"max_output_tokens": &r.maxOutputTokens, "background": &background, "fallbacks": &fallbacks, "tools": &tools,
	}); err != nil {
		return r, err
	}
	if background { // the work would continue after the response, and we would never see its usage
		return r, errors.New("this gateway doesn't offer background responses; use stream instead")
	}
	for _, fallback := range fallbacks {
		var name string
		var maxTokens uint32
		if err := readFields(fallback, object{"model": &name, "max_tokens": &maxTokens}); err != nil {
			return r, fmt.Errorf("fallbacks: %w", err)
		}
		r.models, r.maxFallbackTokens = append(r.models, name), max(r.maxFallbackTokens, maxTokens)
	}
	for _, tool := range tools {
		r.addModelOf(tool)
	}
	tree, err := decode(json.NewDecoder(bytes.NewReader(text)))
	if err != nil {
		return r, err
	}
	err = r.scan(tree)
	return r, err
}

// readFields decodes each field that is present into the pointer that targets has for it.
func readFields(fields map[string]json.RawMessage, targets object) error {
	for name, v := range targets {
		if raw := fields[name]; raw != nil && json.Unmarshal(raw, v) != nil {
			return fmt.Errorf("%s can't be %.40s", name, raw)
		}
	}
	return nil
}
