package simulate

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/accesslog"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/wire"
)

// shard decides the requests of some keys of a replay.
type shard struct {
	*replay
	number  int // it has the keys whose index leaves this remainder
	machine *fsm.Replay

	deniedByLimit    map[Limit]int64
	deniedByStep     []int64
	tooCostly        int64
	inOverflowBucket int64
}

func newShard(p *replay, number int) *shard {
	return &shard{
		replay: p, number: number, machine: fsm.NewReplay(),
		deniedByLimit: map[Limit]int64{}, deniedByStep: make([]int64, len(p.chart.Requests)),
	}
}

// takeAll takes the tokens for the shard's part of a sorted block.
func (s *shard) takeAll(block []accesslog.Request) error {
	for _, r := range block {
		r.Key = s.groups[r.Key]
		if r.Key == notReplayed || int(r.Key)%len(s.shards) != s.number {
			continue
		}
		res, described := s.machine.Take(uint64(r.Time), s.sets[r.Key], s.keys[r.Key].Name, r.Cost)
		if err := s.count(r, res, described); err != nil {
			return err
		}
	}
	return nil
}

// count records the result of a request. described is the set of its reply.
func (s *shard) count(r accesslog.Request, res *wire.Result, described *wire.LimitSet) error {
	if res.Status == wire.StatusError && res.Code != api.CostExceedsBurst {
		return res.Problem()
	}
	if res.Status != wire.StatusError && described.Source == wire.FromOverflow {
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
		i := res.ShadowedBy(described)
		if i < 0 {
			i = res.BindingIndex
		}
		limit.Name = described.Limits[i].Name
	}
	s.deniedByKey[r.Key]++
	s.deniedByLimit[limit]++
	s.chart.count(s.deniedByStep, r.Time)
	return nil
}
