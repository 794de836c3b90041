package group

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// Takes sweep a few buckets each, and all policies share that sweep. After a flood has left 200,000 buckets, they
// would need many minutes to find those that have expired. So the leader adds ticks while that helps.
const (
	// maxTicks is the most ticks in a second. They check 131,072 buckets, in a few percent of a core.
	maxTicks = 32
	// probeEvery is how many seconds pass between ticks that free nothing.
	probeEvery = 4
	// crowdedFor is for how many seconds after an overflow any freed bucket is worth the ticks.
	crowdedFor = 60
)

// sweep proposes ticks until ctx ends. It waits for each, so that takes get in between.
func (s *Shard) sweep(ctx context.Context) {
	pace := sweepPace{overflowed: s.Machine.Stats().Overflowed}
	poll.Every(ctx, time.Second, func(ctx context.Context) {
		isDue := needsTick(s.Machine.Stats(), s.clusterTime.Now(), s.cfg.activeFormat())
		pace.run(s.Machine, isDue, func() error {
			_, _, err := s.Replica.Apply(ctx, fsm.EncodeTick(s.clusterTime.Now()))
			return err
		})
	})
}

// needsTick reports whether a shard needs an entry even though there are no takes. Any entry lets the replicas delete
// what has expired, and switches them to the cluster's format.
func needsTick(s fsm.Stats, now uint64, format uint8) bool {
	mayExpire := s.Buckets > 0 || s.RequestIDs > 0 || s.Sessions > 0 || s.Holds > 0 || s.SettledHolds > 0
	return s.Format < format || mayExpire && now >= s.Timestamp+fsm.TickAfter
}

// sweepPace decides how many ticks a shard gets.
type sweepPace struct {
	ticks      int    // for the next second
	rested     int    // seconds since the last tick
	crowded    int    // seconds that are left of crowdedFor
	overflowed uint64 // the last [fsm.Counters.Overflowed]
}

// run applies the ticks of one second, and at least one if isDue.
func (p *sweepPace) run(m *fsm.Machine, isDue bool, tick func() error) {
	before := m.Stats()
	ticks := p.plan(&before)
	if isDue {
		ticks = max(ticks, 1)
	}
	for range ticks {
		if tick() != nil { // as during a leadership transfer; the next second tries again
			return
		}
	}
	after := m.Stats()
	p.record(ticks, max(int(after.Swept-before.Swept), before.Buckets-after.Buckets)) // Swept lacks the ledger's records
}

// plan returns the ticks for this second.
func (p *sweepPace) plan(s *fsm.Stats) int {
	p.rested++
	p.crowded = max(0, p.crowded-1)
	if s.Overflowed > p.overflowed {
		if p.crowded == 0 {
			p.ticks = maxTicks
		}
		p.crowded = crowdedFor
	}
	p.overflowed = s.Overflowed

	wholePass := 1 + s.Buckets/fsm.SweepPerTick
	mayLag := wholePass > 1 || p.crowded > 0
	if p.ticks == 0 && mayLag && p.rested >= probeEvery {
		return 1
	}
	return min(p.ticks, wholePass)
}

// record notes how many buckets the ticks have freed.
func (p *sweepPace) record(ticks, freed int) {
	if ticks == 0 {
		return
	}
	p.rested = 0
	hasMadeRoom := p.crowded > 0 && freed > 0
	mostHadExpired := freed > ticks*fsm.SweepPerTick/2 // takes that keep up leave about a quarter
	if hasMadeRoom || mostHadExpired {
		p.ticks = maxTicks
	} else {
		p.ticks /= 2
	}
}
