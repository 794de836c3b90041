package raftnode

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// shard is one of the groups 1 to N, which replicate buckets.
type shard struct {
	*group
	*replica.Coalescer
	buckets *fsm.Machine
}

// settingsEvery is how often the leader of a shard checks for changes to the cluster's settings.
const settingsEvery = time.Second

// FirstEntry implements [replica.Service]. The entry assigns the shard its slots.
func (s *shard) FirstEntry(stamp uint64) ([]byte, error) {
	if s.buckets.Stats().SlotMapVersion > 0 {
		return nil, nil
	}
	view := s.state.catalog.View()
	if view.SlotMapVersion() == 0 {
		return nil, errors.New("the catalog has no slot map yet")
	}
	others := func(r api.SlotRange) bool { return r.Shard != s.ID }
	owned := slices.DeleteFunc(slices.Clone(view.SlotMap.Ranges), others)
	return fsm.EncodeOwn(stamp, view.SlotMapVersion(), owned), nil
}

// Serve implements [replica.Service]. It accepts takes, and keeps the shard's settings in step with the
// catalog.
func (s *shard) Serve(ctx context.Context) {
	defer s.beginServing()()
	s.correctTimeOfDay() // before the first take
	s.syncMemoryLimit()
	s.finishRestore()
	s.SetLeading(true)
	defer s.SetLeading(false)
	timeOfDay, settings := time.Tick(timeOfDayEvery), time.Tick(settingsEvery)
	for {
		select {
		case <-ctx.Done():
			return
		case <-timeOfDay:
			s.correctTimeOfDay()
		case <-settings:
			s.syncMemoryLimit()
			s.finishRestore()
			s.raiseFormat()
		}
	}
}

// syncMemoryLimit proposes the cluster's bucket memory limit if the shard's limit differs.
func (s *shard) syncMemoryLimit() {
	current, limit := s.state.groups().catalogCurrent(), int64(s.state.catalog.View().Settings.BucketMemory)
	if current && limit != s.buckets.Stats().MaxMemory {
		s.Propose(fsm.EncodeMemory(s.Time.Now(), limit))
	}
}
