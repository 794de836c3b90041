package line

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// paceMemory is about how long a line remembers its share of a limit.
const paceMemory = 10 * time.Second

// pace is how fast a line has gone since a limit first made it wait. It goes on like that in an outage that fails open.
type pace struct {
	gates      []api.Gate // of the latest turn with a wait; Remaining counts down from there
	last, paid time.Time  // the latest turn, and when the limits have regained the tokens of all turns

	// In span, the cluster has given the line what the limits gain in earned. Other processes have got the rest.
	span, earned time.Duration
	isUnbroken   bool // no pause and no outage has come since the latest turn
}

// refill returns how long the limits that lack the tokens of a wish need to gain them, and their longest window.
func (p *pace) refill(w *Wish) (gap, window time.Duration) {
	for _, g := range p.gates {
		if cost := w.Costs.Of(g.Name, w.Cost); cost > g.Remaining && g.Limit > 0 {
			gap = max(gap, time.Duration(float64(windowOf(&g))*float64(cost)/float64(g.Limit)))
			window = max(window, windowOf(&g))
		}
	}
	return gap, window
}

// record notes that a call goes ahead at some time.
func (p *pace) record(w *Wish, turn time.Time) {
	gap, window := p.refill(w)
	p.last = later(p.last, turn)
	p.paid = p.last.Add(min(max(p.paid.Sub(p.last), 0)+gap, window)) // a window's turns come at once
	for i, g := range p.gates {
		p.gates[i].Remaining = max(0, g.Remaining-w.Costs.Of(g.Name, w.Cost))
	}
}

// learn is like record for a turn from the cluster.
func (p *pace) learn(w *Wish, turn time.Time, a *Answer) {
	if a.Wait > 0 {
		p.gates = slices.Clone(a.Gates)
	}
	if !p.isUnbroken {
		p.last, p.paid = turn, turn
	} else {
		gap, window := p.refill(w)
		held := min(max(turn.Sub(p.last), 0), a.Wait) // a stall of this process is nobody's share
		p.span, p.earned = p.span+held, p.earned+gap
		if p.span > max(paceMemory, 4*window) {
			p.span, p.earned = p.span/2, p.earned/2
		}
	}
	p.isUnbroken = p.gates != nil
	p.record(w, turn)
}

// next returns when a call may go ahead without the cluster. ok is false if the pace is unknown.
func (p *pace) next(w *Wish) (at time.Time, ok bool) {
	gap, _ := p.refill(w)
	if p.earned > 0 && p.span > p.earned {
		gap = time.Duration(float64(gap) * float64(p.span) / float64(p.earned))
	}
	return later(p.paid, p.last.Add(gap)), gap > 0
}
