package main

import (
	"cmp"
	"encoding/json"
	"math"
	"strings"

	"github.com/rlstore/rlstore/client/rlcost"
)

// usage combines the token counts of all three APIs.
type usage struct {
	// Anthropic's four counts don't overlap.
	Input      int64 `json:"input_tokens"`
	Output     int64 `json:"output_tokens"`
	CacheRead  int64 `json:"cache_read_input_tokens"`
	CacheWrite int64 `json:"cache_creation_input_tokens"`
	Writes     struct {
		OneHour int64 `json:"ephemeral_1h_input_tokens"` // part of CacheWrite
	} `json:"cache_creation"`
	// Iterations lists every run of a model. The counts above leave out compactions, advisors and declined attempts.
	Iterations []usage
	Model      string // set only in an iteration

	// OpenAI's input includes the cached tokens. The Responses API uses Input, Output and InputDetails.
	Prompt        int64        `json:"prompt_tokens"`
	Completion    int64        `json:"completion_tokens"`
	PromptDetails cacheDetails `json:"prompt_tokens_details"`
	InputDetails  cacheDetails `json:"input_tokens_details"`
}

type cacheDetails struct {
	Read  int64 `json:"cached_tokens"`
	Write int64 `json:"cache_write_tokens"`
}

// update overwrites the counts that a report contains. It returns false if there is no report, or still no count.
func (u *usage) update(report *json.RawMessage) bool {
	if report == nil {
		return false
	}
	u.Iterations = nil // otherwise Unmarshal would mix the new entries with the old ones
	return json.Unmarshal(*report, u) == nil && (u.tokens() > 0 || len(u.Iterations) > 0)
}

func (u usage) tokens() int64 {
	u = u.disjoint()
	return u.Input + u.Output + u.CacheRead + u.CacheWrite
}

// disjoint converts OpenAI's counts to Anthropic's.
func (u usage) disjoint() usage {
	cache := cmp.Or(u.PromptDetails, u.InputDetails)
	if u.Prompt == 0 && cache == (cacheDetails{}) {
		return u
	}
	uncached := max(0, cmp.Or(u.Prompt, u.Input)-cache.Read)
	written := min(cache.Write, uncached)
	return usage{
		Input: uncached - written, CacheRead: cache.Read, CacheWrite: written, Output: cmp.Or(u.Completion, u.Output),
	}
}

// model holds prices in dollars per million tokens, which is the same as microdollars per token.
type model struct {
	Input, Output float64
	CacheRead     float64 `yaml:"cache_read"`     // default: Input
	CacheWrite    float64 `yaml:"cache_write"`    // default: Input
	CacheWrite1h  float64 `yaml:"cache_write_1h"` // default: twice Input, as at Anthropic
	MaxTokens     uint32  `yaml:"max_tokens"`
}

// price is in microdollars.
func (m model) price(u usage) float64 {
	u = u.disjoint()
	oneHour := min(u.Writes.OneHour, u.CacheWrite)
	return float64(u.Input)*m.Input + float64(u.Output)*m.Output +
		float64(u.CacheRead)*cmp.Or(m.CacheRead, m.Input) +
		float64(u.CacheWrite-oneHour)*cmp.Or(m.CacheWrite, m.Input) +
		float64(oneHour)*cmp.Or(m.CacheWrite1h, 2*m.Input)
}

// prices holds the models of one request.
type prices struct {
	main  model
	named map[string]model // includes the models that fallbacks and tools use
}

// costs converts the usage of a response to a cost per limit.
func (p prices) costs(u usage) rlcost.Costs {
	if len(u.Iterations) == 0 {
		return costs(u.tokens(), p.main.price(u))
	}
	var tokens int64
	var price float64
	for _, iteration := range u.Iterations {
		tokens += iteration.tokens()
		price += p.ofIteration(iteration)
	}
	return costs(tokens, price)
}

// ofIteration matches names by their longest prefix, because the provider adds a date to an alias.
func (p prices) ofIteration(u usage) float64 {
	if u.Model == "" {
		return p.main.price(u)
	}
	var match string
	for name := range p.named {
		if strings.HasPrefix(u.Model, name) && len(name) > len(match) {
			match = name
		}
	}
	if match == "" {
		return p.highest(u)
	}
	return p.named[match].price(u)
}

// highest is the price of u with the most expensive model.
func (p prices) highest(u usage) (price float64) {
	for _, m := range p.named {
		price = max(price, m.price(u))
	}
	return price
}

func costs(tokens int64, microdollars float64) rlcost.Costs {
	return rlcost.Costs{"requests": 1, "tokens": tokens, "dollars": int64(math.Ceil(microdollars))}
}
