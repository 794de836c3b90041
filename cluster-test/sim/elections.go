package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/raftnode/replica"
)

// A failure detector may be wrong at any moment, so no answer may depend on how soon an election can happen. This file
// makes replicas stand for election while their leader is well.

// forcedElection is the name under which a summary counts the elections that a replica has agreed to start.
const forcedElection = "forced-election"

// elector forces elections beside the other faults. The zero value forces none.
type elector struct {
	meanGap    time.Duration // between elections at random moments; 0 means none
	stepChance float64       // of elections at each step of a split, a move or a repair

	tasks sync.WaitGroup

	mu        sync.Mutex // guards the rest
	rng       *rand.Rand
	processes []*process
	active    bool
	ended     bool
	forced    int
}

func (e *elector) plan(rng *rand.Rand) {
	e.rng = rng
	e.meanGap = pick(rng, []time.Duration{0, 0, 2 * time.Second, 500 * time.Millisecond})
	e.stepChance = pick(rng, []float64{0, 0.03, 0.15})
}

func (e *elector) locked(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *elector) add(p *process) { e.locked(func() { e.processes = append(e.processes, p) }) }

// begin starts the elections at random moments, and allows all others.
func (e *elector) begin() {
	e.setActive(true)
	if e.meanGap > 0 {
		e.locked(e.scheduleNext)
	}
}

// scheduleNext needs e.mu.
func (e *elector) scheduleNext() {
	time.AfterFunc(upTo(e.rng, 2*e.meanGap), func() {
		e.locked(func() {
			if !e.ended {
				e.force(1, time.Millisecond)
				e.scheduleNext()
			}
		})
	})
}

func (e *elector) setActive(active bool) { e.locked(func() { e.active = active }) }

// end waits for the last elections to start, and returns how many there were in all.
func (e *elector) end() int {
	e.locked(func() { e.active, e.ended = false, true })
	e.tasks.Wait()
	return e.forced
}

// burst forces many elections, either so close together that they collide, or one after the other.
func (e *elector) burst() {
	e.locked(func() {
		e.force(2+e.rng.IntN(20), pick(e.rng, []time.Duration{2 * time.Millisecond, 50 * time.Millisecond, 2 * time.Second}))
	})
}

// maybeBurst is for the start of transfers or a repair.
func (e *elector) maybeBurst() {
	if e.stepChance > 0 {
		e.burst()
	}
}

// atStep may force elections before the next step. They are several, so that one is likely to hit the step's group.
func (e *elector) atStep() {
	e.locked(func() {
		if e.active && e.rng.Float64() < e.stepChance {
			e.force(4, 2*time.Millisecond)
		}
	})
}

// force asks n random replicas to stand for election within d. The caller holds e.mu.
func (e *elector) force(n int, d time.Duration) {
	e.processes = slices.DeleteFunc(e.processes, func(p *process) bool { return !p.alive.Load() })
	if !e.active || len(e.processes) == 0 {
		return
	}
	for range n {
		p, delay, choice := pick(e.rng, e.processes), upTo(e.rng, d), e.rng.Int()
		e.tasks.Go(func() {
			time.Sleep(delay)
			groups := p.srv.Node().Groups().All()
			if len(groups) > 0 && p.alive.Load() && campaign(groups[choice%len(groups)].Replica) {
				e.locked(func() { e.forced++ })
			}
		})
	}
}

// campaign reports whether a replica stands for election. It declines if it leads, or must not stand.
func campaign(r *replica.Replica) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return r.Campaign(ctx, replica.LeaderSilent)
}
