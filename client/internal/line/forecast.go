package line

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Limit is the state of a limit after a take.
type Limit struct {
	Name            string
	Size, Remaining int64
	ResetAfter      time.Duration
}

// forecast is what a line's latest turn says about the next ones.
type forecast struct {
	Answer
	sent, turn time.Time
	roundTrip  time.Duration
}

// hasRoom reports whether so many takes like w may ask at once. A fast line needs that, but their turns must not lie far
// ahead. So they may ask for half of what remains, since other processes ask too, and for the refill of two round trips.
func (f *forecast) hasRoom(w *Wish, takes int) bool {
	for _, l := range f.Limits {
		refill := max(l.ResetAfter-f.Wait, time.Millisecond)
		share := 2 * min(f.roundTrip, lookahead/10).Seconds() / refill.Seconds()
		room := float64(l.Remaining)/2 + float64(l.Size-min(l.Size, l.Remaining))*share
		if float64(takes)*float64(w.Costs.Of(l.Name, w.Cost)) > room {
			return false
		}
	}
	return f.Limits != nil
}

// isOutdatedBy reports whether the limits have been edited since.
func (f *forecast) isOutdatedBy(a *Answer) bool {
	return f.Wait > 0 && a.Revision > f.Revision && !slices.Equal(a.Refills, f.Refills)
}

// isStalled reports whether the latest turn is so far off that the store would deny a take that doesn't wait.
func (f *forecast) isStalled() bool { return time.Until(f.turn) > lookahead/2 }

// earliest returns a time before which some more tokens can't be there. Other processes can only make that later.
func (f *forecast) earliest(more *tokens) time.Time {
	var ms float64
	for _, r := range f.Refills {
		windows := more.of(r.Name)/float64(r.Limit) - 1 // it may be full at the latest turn
		ms = max(ms, windows*float64(r.WindowMS))
	}
	return f.turn.Add(time.Duration(min(ms, 366*api.MaxWait)) * time.Millisecond)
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
