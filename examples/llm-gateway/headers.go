package main

import (
	"maps"
	"net/http"
	"slices"
)

// The gateway forwards only these headers. Other headers can select the operator's organization, project or workspace,
// or reveal them and their rate limits, and the providers keep adding more.
var (
	requestHeaders = []string{
		"Accept", "Anthropic-Beta", "Anthropic-Version", "Content-Type", "Openai-Beta", "User-Agent",
	}
	responseHeaders = []string{
		"Cache-Control", "Content-Encoding", "Content-Type", "Request-Id", "Retry-After", "Retry-After-Ms",
		"X-Request-Id", "X-Should-Retry",
	}
)

func keepOnly(h http.Header, names []string) {
	maps.DeleteFunc(h, func(name string, _ []string) bool { return !slices.Contains(names, name) })
}
