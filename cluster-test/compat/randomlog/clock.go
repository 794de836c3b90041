package randomlog

import (
	"time"

	"github.com/rlstore/rlstore/fsm"
)

const (
	millisecond = int64(time.Millisecond)
	second      = int64(time.Second)
	minute      = int64(time.Minute)
	hour        = int64(time.Hour)
	day         = 24 * hour
)

// start is shortly before the end of a month and of a week.
var start = time.Date(2027, time.January, 31, 23, 59, 50, 0, time.UTC)

// clock has the times of a log, in nanoseconds.
type clock struct {
	elapsed int64
	wall    int64 // the time of day

	unit  int64 // periods and lifetimes are small multiples of it
	pace  int64 // the longest usual time between two entries
	grain int64 // that time is a multiple of it. A coarse grain makes entries hit the ends of windows and holds exactly
}

func (g *generator) chooseTimes() {
	g.unit = pick(g, second, second, second, second, 100*millisecond, minute, hour, day)
	g.pace = g.unit / pick[int64](g, 1, 2, 4, 4, 20)
	g.grain = pick(g, 1, millisecond, g.pace/2, g.pace)
	g.wall = start.UnixNano()
}

func (g *generator) passTime() {
	switch {
	case g.uses(longPauses):
		g.wait(g.longPause())
	case g.uses(boundaries):
		window := pick(g, g.unit, 2*g.unit, 10*g.unit, day)
		g.wait(window - g.wall%window - g.between(0, 1))
	default:
		g.wait(g.grain * g.between(0, g.pace/g.grain))
	}
}

// longPause returns a time after which a machine forgets something, or a long window ends.
func (g *generator) longPause() int64 {
	return pick(g, 3*g.unit, 10*g.unit, 30*g.unit, 5*minute, 10*minute, hour, day, 15*day, 31*day)
}

func (g *generator) wait(ns int64) {
	g.elapsed += ns
	g.wall += ns
}

// lifetimeMS returns a time for a hold, a wait or a block.
func (g *generator) lifetimeMS() int64 {
	ns := pick(g, g.unit/2, g.unit, 2*g.unit, 5*g.unit, 20*g.unit, g.between(1, 3*g.unit))
	return min(max(ns, millisecond), day) / millisecond
}

// recently returns a time of day that has usually just passed.
func (g *generator) recently() int64 {
	return g.wall - pick(g, 0, g.pace, g.unit, g.between(0, 5*g.unit), 40*g.unit, -g.unit)
}

func (g *generator) tick() {
	s := pick(g, g.shards...)
	g.apply(s, fsm.EncodeTick(g.timestamp(s)))
}

// setClock makes the time of day jump.
func (g *generator) setClock() {
	g.wall += pick(g, 1, -1, g.unit, -g.unit, -3*g.unit, g.longPause(), -g.longPause())
	for _, s := range g.shards {
		g.apply(s, fsm.EncodeClock(g.timestamp(s), g.wall))
	}
}

func (g *generator) skipGap() {
	g.wall += pick(g, 0, g.pace, g.unit, 5*g.unit, -g.unit)
	for _, s := range g.shards {
		g.apply(s, fsm.EncodeGap(g.timestamp(s), g.wall))
	}
}
