package server

import (
	"time"

	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/limiter"
	"github.com/rlstore/rlstore/internal/memnode"
)

// InMemory returns a store without a disk, other nodes or policies. It only knows [wire.External] limits.
func InMemory() (adapter.Store, error) {
	node, err := memnode.New(memnode.Config{Shards: 1, BucketMemory: 256 << 20, Now: time.Now})
	if err != nil {
		return nil, err
	}
	return limiter.New(limiter.Config{Catalog: node, Shards: node}), nil
}
