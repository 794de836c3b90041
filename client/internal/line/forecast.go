package line

import (
	"math"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// forecast is what a line's latest turn says about the next ones.
type forecast struct {
	Answer
	sent, turn time.Time
	roundTrip  time.Duration
}

func windowOf(g *api.Gate) time.Duration { return time.Duration(g.WindowUS) * time.Microsecond }

// fullAfter returns how long after the latest turn a limit is full again.
func (f *forecast) fullAfter(g *api.Gate) time.Duration {
	return time.Duration(g.ResetAfterMS)*time.Millisecond - f.Wait
}

// hasRoom reports whether so many calls like w may ask at once. A fast line needs that, but their turns must not lie far
// ahead. So they may ask for half of what remains, since other processes ask too, and for the refill of two round trips.
// A hold that is denied would be overtaken, so holds ask together only if nothing can deny them.
func (f *forecast) hasRoom(w *Wish, calls int) bool {
	for _, g := range f.Gates {
		refill := max(f.fullAfter(&g), time.Millisecond)
		share := 2 * min(f.roundTrip, lookahead/10).Seconds() / refill.Seconds()
		room := float64(g.Remaining)/2 + float64(g.Limit-min(g.Limit, g.Remaining))*share
		if w.IsHold || float64(calls)*float64(w.Costs.Of(g.Name, w.Cost)) > room {
			return false
		}
	}
	return f.Gates != nil
}

// isOutdatedBy reports whether the limits have been edited since.
func (f *forecast) isOutdatedBy(a *Answer) bool {
	isSame := func(a, b api.Gate) bool { return a.Limit == b.Limit && a.WindowUS == b.WindowUS }
	return f.Wait > 0 && a.Revision > f.Revision && !slices.EqualFunc(a.Gates, f.Gates, isSame)
}

// isStalled reports whether the latest turn is so far off that the cluster would deny a take that doesn't wait.
func (f *forecast) isStalled() bool { return time.Until(f.turn) > lookahead/2 }

// earliest returns a time before which some more tokens can't be there. Other processes can only make that later. Without
// them, it is exact if only token buckets lack tokens, or only one fixed window.
func (f *forecast) earliest(more *tokens) (_ time.Time, isExact bool) {
	var wait float64
	var lacking, buckets, fixed int // limits
	for _, g := range f.Gates {
		needed, window := more.of(g.Name), float64(windowOf(&g))
		if needed <= float64(g.Remaining) || g.Limit == 0 {
			continue
		}
		lacking++
		windows, fullAfter := needed/float64(g.Limit), float64(f.fullAfter(&g))
		switch traits := wire.AlgorithmNamed(g.Algorithm).Traits(); {
		case window == 0 || g.Budget > 0: // it says nothing about time
		case traits.Refills && g.Algorithm != "":
			buckets++
			wait = max(wait, fullAfter+(windows-1)*window)
		case traits.Calendar: // the window of the latest turn may have room for a whole limit
			fixed++
			wait = max(wait, min(fullAfter, window)+(math.Ceil(windows)-2)*window)
		default:
			wait = max(wait, (windows-1)*window)
		}
	}
	isExact = buckets == lacking || lacking == 1 && fixed == 1
	return f.turn.Add(time.Duration(min(wait, 366*api.MaxWait*float64(time.Millisecond)))), isExact
}

// tokens adds up the costs of some calls.
type tokens struct {
	cost  float64
	named map[string]float64 // what each limit gets in addition
}

func (t *tokens) add(w *Wish, times float64) {
	t.cost += times * float64(w.Cost)
	for name, cost := range w.Costs.All() {
		if t.named == nil {
			t.named = map[string]float64{}
		}
		t.named[name] += times * float64(cost-w.Cost)
	}
}

func (t *tokens) of(limit string) float64 { return t.cost + t.named[limit] }
