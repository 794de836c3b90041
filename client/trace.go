package client

import (
	"context"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// Tracer starts a span for a call that goes to the store. operation is a name such as "take". Tracer returns
// the span as a W3C traceparent, and a function that ends it. Package rlotel has one for OpenTelemetry.
type Tracer func(ctx context.Context, operation, policy string) (traceparent string, end func(error))

// WithTracer makes calls part of their caller's trace.
func WithTracer(t Tracer) Option { return func(c *config) { c.tracer = t } }

// traces returns the traceparents of a batch's sampled calls. If none is sampled, it returns an unsampled one,
// so that the node doesn't start its own trace.
func (b *batch) traces() (sampled []string) {
	last := ""
	for i := range b.items {
		if cl := b.items[i].call; cl != nil && cl.traceparent != "" && cl.traceparent != last {
			last = cl.traceparent
			isSampled := strings.ContainsAny(last[len(last)-1:], "13579bdf") // the lowest bit of the flags, in hex
			if isSampled && len(sampled) < api.MaxTraces {
				sampled = append(sampled, last)
			}
		}
	}
	if len(sampled) == 0 && last != "" {
		return []string{last}
	}
	return sampled
}
