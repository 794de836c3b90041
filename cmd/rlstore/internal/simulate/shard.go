package simulate

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/accesslog"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// tickAfter is how long a shard is idle before its leader writes a tick, which deletes full buckets.
const tickAfter = int64(5 * time.Second)

// shard decides the requests of some keys of a replay. The cluster time of a request is its time since 1970.
type shard struct {
	*replay
	number int // it has the keys whose index leaves this remainder

	machine *fsm.Machine
	index   uint64
	now     int64

	deniedByLimit    map[Limit]int64
	deniedByStep     []int64
	tooCostly        int64
	inOverflowBucket int64

	// These are reused, to save allocations.
	requests  []accesslog.Request
	entry     fsm.EntryWriter
	batch     wire.Batch
	batchSets []*policy.Set
	result    wire.Result
}

func newShard(p *replay, number int) (*shard, error) {
	s := &shard{
		replay: p, number: number, machine: fsm.New(1, fsm.Options{}),
		deniedByLimit: map[Limit]int64{}, deniedByStep: make([]int64, len(p.chart.Requests)),
	}
	slots := api.EvenSlotMap(1)
	if _, err := s.apply(fsm.EncodeSlots(1, slots.Version, slots.Ranges)); err != nil {
		return nil, err
	}
	_, err := s.apply(fsm.EncodeClock(1, 1))
	return s, err
}

func (s *shard) apply(entry []byte) (*fsm.Applied, error) {
	s.index++
	header.SetFormat(entry, header.Newest)
	return s.machine.Apply(s.index, entry)
}

// takeAll takes the tokens for the shard's part of a sorted block, with one entry for requests with the same time.
func (s *shard) takeAll(block []accesslog.Request) error {
	const maxOps = 1000 // each may have a set of its own
	requests := s.requests[:0]
	for _, r := range block {
		if int(r.Key)%len(s.shards) == s.number {
			requests = append(requests, r)
		}
	}
	s.requests = requests
	for len(requests) > 0 {
		n := 1
		for n < min(len(requests), maxOps) && requests[n].Time == requests[0].Time {
			n++
		}
		if err := s.take(requests[:n]); err != nil {
			return err
		}
		requests = requests[n:]
	}
	return nil
}

func (s *shard) take(requests []accesslog.Request) error {
	idle := requests[0].Time - s.now
	s.now = requests[0].Time
	if s.ticks && idle >= tickAfter {
		if _, err := s.apply(fsm.EncodeTick(uint64(s.now - idle%tickAfter))); err != nil {
			return err
		}
	}
	applied, err := s.apply(s.encode(requests))
	if err != nil {
		return err
	}
	reply, err := wire.DecodeReply(applied.Replies[0])
	if err != nil {
		return err
	}
	for _, r := range requests {
		if _, err := reply.Next(&s.result); err != nil {
			return err
		}
		if err := s.count(r, &s.result, reply.Sets); err != nil {
			return err
		}
	}
	return nil
}

func (s *shard) encode(requests []accesslog.Request) []byte {
	s.batch, s.batchSets = wire.Batch{Ops: s.batch.Ops[:0]}, s.batchSets[:0]
	for _, r := range requests {
		set := s.sets[r.Key]
		i := slices.Index(s.batchSets, set)
		if i < 0 {
			i, s.batchSets = len(s.batchSets), append(s.batchSets, set)
		}
		s.batch.Add(wire.Op{Kind: wire.Take, PolicyIndex: i, Cost: r.Cost, Key: s.keys[r.Key].Name})
	}
	s.entry.Reset()
	s.entry.Add(&s.batch, s.batchSets)
	return s.entry.Seal(uint64(s.now))
}

// count records the result of a request. described are the sets of its reply.
func (s *shard) count(r accesslog.Request, res *wire.Result, described []wire.LimitSet) error {
	if res.Status == wire.StatusError && res.Code != api.CostExceedsBurst {
		return res.Problem()
	}
	if res.Status != wire.StatusError && described[res.SetIndex].Source == wire.FromOverflow {
		s.inOverflowBucket++
	}
	if res.Status == wire.StatusAllowed && !res.Shadowed {
		return nil
	}
	set := s.sets[r.Key]
	limit := Limit{Shadow: res.Shadowed}
	_, limit.Anonymous = api.CutAnonymous(set.Policy)
	if res.Status == wire.StatusError || r.Cost > set.MinBurst {
		limit.Name = set.Limits[set.SmallestBurstIndex()].Name
		s.tooCostly++
	} else {
		i := res.ShadowedBy(&described[res.SetIndex])
		if i < 0 {
			i = res.BindingIndex
		}
		limit.Name = described[res.SetIndex].Limits[i].Name
	}
	s.deniedByKey[r.Key]++
	s.deniedByLimit[limit]++
	s.chart.count(s.deniedByStep, r.Time)
	return nil
}
