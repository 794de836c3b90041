package server

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/policy"
)

// InMemory returns a store without a disk, other nodes or policies. It only knows [api.External] limits.
func InMemory() (api.Store, error) {
	m := &memoryShard{start: time.Now(), buckets: fsm.NewBuckets(1)}
	slots := api.EvenSlotMap(1)
	for _, entry := range [][]byte{
		fsm.EncodeOwn(0, slots.Version, slots.Ranges), fsm.EncodeClock(0, m.start.UnixNano()), fsm.EncodeMemory(0, 256<<20),
	} {
		if _, err := m.apply(entry); err != nil {
			return nil, err
		}
	}
	return limiter.New(limiter.Config{Catalog: m, Log: m}), nil
}

// memoryShard is an empty catalog and a single shard that applies entries at once.
type memoryShard struct {
	start time.Time

	mu      sync.Mutex // guards the rest
	buckets *fsm.Buckets
	index   uint64
}

func (m *memoryShard) apply(entry []byte) (*fsm.Applied, error) {
	m.index++
	return m.buckets.Apply(m.index, entry)
}

func (m *memoryShard) Submit(_ uint32, p *limiter.Proposal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !p.Claim() {
		return
	}
	var e fsm.EntryWriter
	e.Add(p.Batch(), p.Sets())
	applied, err := m.apply(e.Seal(uint64(time.Since(m.start))))
	if err != nil {
		p.Done(nil, err)
		return
	}
	p.Done(applied.Replies[0], nil)
}

func (*memoryShard) Forward(context.Context, string, uint32, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (*memoryShard) Leader(uint32) limiter.Leader      { return limiter.Leader{Local: true, Known: true} }
func (*memoryShard) Current() bool                     { return true }
func (*memoryShard) Removed() bool                     { return false }
func (*memoryShard) Policy(string) (*policy.Set, bool) { return nil, false }
func (*memoryShard) Route(uint16) uint32               { return 1 }
func (*memoryShard) SlotMapVersion() uint64            { return 1 }
