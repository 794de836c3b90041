package limiter

import (
	"context"

	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// Adapter returns the limiter as a store for Envoy and Redis requests.
func (l *Limiter) Adapter() adapter.Store {
	return adapter.DoFunc(func(ctx context.Context, who adapter.Identity, b *wire.Batch) ([]byte, error) {
		return l.Do(ctx, who, b, Options{ErrorsAsResults: true, origin: fromAdapter})
	})
}
