package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"github.com/rlstore/rlstore/client/rlcost"
)

// relay forwards one response and extracts its usage.
type relay struct {
	prices    prices
	estimate  usage
	hideUsage bool // the customer didn't ask for OpenAI's last chunk

	usage    usage
	complete bool // the usage includes the output
	failed   bool // the provider has sent an error
	relayed  int  // bytes of output
}

// copy implements [rlcost.Charge.Relay], for both plain responses and event streams.
func (r *relay) copy(w io.Writer, resp *http.Response) (rlcost.Costs, error) {
	if !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		body, err := io.ReadAll(io.TeeReader(resp.Body, w))
		r.read(body)
		return r.costs(), err
	}
	var event, data []byte
	for lines := bufio.NewReader(resp.Body); ; {
		line, err := lines.ReadBytes('\n')
		event = append(event, line...)
		if rest, ok := bytes.CutPrefix(line, []byte("data:")); ok {
			data = append(data, rest...)
		}
		if err != nil || len(bytes.TrimSpace(line)) == 0 {
			if onlyUsage := r.read(data); !onlyUsage || !r.hideUsage {
				w.Write(event)
			}
			event, data = event[:0], data[:0]
		}
		if err == io.EOF {
			return r.costs(), nil
		} else if err != nil {
			return r.costs(), err
		}
	}
}

// read looks for usage, output and errors in a response or event. Anthropic sends the input in its first event,
// inside "message", and the output near the end. The Responses API sends both in its last event, inside "response".
func (r *relay) read(data []byte) (onlyUsage bool) {
	var chunk struct {
		Type              string
		Error, Delta      any
		Usage             *json.RawMessage
		Message, Response struct{ Usage *json.RawMessage }
		Choices           []struct{ Delta any }
	}
	// Unmarshal skips fields of another type, such as the "message" of an error, and still fills in the rest.
	_ = json.Unmarshal(data, &chunk)
	r.failed = r.failed || chunk.Error != nil || chunk.Type == "error" || chunk.Type == "response.failed"
	r.relayed += outputBytes(chunk.Delta)
	for _, choice := range chunk.Choices {
		r.relayed += outputBytes(choice.Delta)
	}
	r.usage.update(chunk.Message.Usage)
	if !r.usage.update(chunk.Usage) && !r.usage.update(chunk.Response.Usage) {
		return false
	}
	r.complete = true
	return len(chunk.Choices) == 0 && chunk.Error == nil
}

// outputBytes measures the text, thinking and tool arguments in the delta of an event.
func outputBytes(delta any) (n int) {
	switch delta := delta.(type) {
	case string:
		return len(delta)
	case []any:
		for _, item := range delta {
			n += outputBytes(item)
		}
	case object:
		for _, name := range []string{
			"text", "thinking", "partial_json", "content", "refusal", "tool_calls", "function", "function_call",
			"arguments", "reasoning_content", "reasoning",
		} {
			n += outputBytes(delta[name])
		}
	}
	return n
}

// costs returns the response's costs, or nil if they are unknown. If a stream simply stops, the provider may have
// continued generating, but not if the stream ends with the provider's error.
func (r *relay) costs() rlcost.Costs {
	if r.complete {
		return r.prices.costs(r.usage)
	}
	if !r.failed {
		return nil
	}
	u := r.usage
	if u.tokens() == 0 && r.relayed > 0 { // OpenAI reports the input only at the end
		u.Input = r.estimate.Input
	}
	u.Output = max(u.Output, min(int64(r.relayed+bytesPerToken-1)/bytesPerToken, r.estimate.Output))
	u.Iterations = nil
	return r.prices.costs(u)
}
