package line

import (
	"context"
	"time"
)

type turn[D any] struct {
	decision  D
	asked, at time.Time
}

// Outlook is what a peek says.
type Outlook struct {
	IsKnown               bool // the cluster has answered
	PausedFor, RetryAfter time.Duration
}

// AwaitTurn waits until the call's turn has come, and returns that turn's decision. Unless it reports true, the caller
// must give the turn back, and then call [Call.SitOutPause].
func (c *Call[D]) AwaitTurn(ctx context.Context, peek func() Outlook) (_ D, goes bool, _ error) {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	l := c.line
	for {
		if err := c.checkWanted(ctx); err != nil {
			l.abandon(c)
			return c.turn.decision, false, err
		}
		if c.mustReturn {
			return c.turn.decision, false, nil
		}
		now := time.Now()
		checkAt, mustCheck := c.nextCheck(now)
		switch {
		case l.holders[0] != c || l.isBehindAsk(c):
			c.nap(ctx, time.Time{})
		case mustCheck && now.Before(checkAt):
			c.nap(ctx, checkAt)
		case mustCheck:
			c.checkTurn(peek)
		case now.Before(c.turn.at):
			c.nap(ctx, c.turn.at)
		case c.start(now):
			return c.turn.decision, true, nil
		}
	}
}

// nextCheck returns when the first holder must peek: shortly before a turn that it has held for long, and ever more rarely
// while one is far off.
func (c *Call[D]) nextCheck(now time.Time) (at time.Time, ok bool) {
	known := later(c.turn.asked, c.line.checkedAt)
	at = c.turn.at.Add(-checkAhead)
	pause := min(max(3*known.Sub(c.turn.asked), checkAhead), rarestCheck)
	if c.turn.at.Sub(known.Add(pause)) > farOff {
		at = known.Add(pause)
	}
	return at, later(now, c.turn.at).Sub(known) > longHold
}

// checkTurn restarts the line if the call's turn is in a pause or behind a long one, or if a reset or an edit has made
// room before it.
func (c *Call[D]) checkTurn(peek func() Outlook) {
	sent, o := c.look(peek)
	left := c.turn.at.Sub(sent)
	isInPause := o.PausedFor > max(left, 0)+lateness
	hasRoomBefore := o.IsKnown && o.RetryAfter < time.Until(c.turn.at)-lookahead
	c.isPaused = o.PausedFor > farOff
	if (isInPause || c.isPaused || hasRoomBefore) && !c.mustReturn {
		c.line.restart()
	}
}

func (c *Call[D]) look(peek func() Outlook) (sent time.Time, o Outlook) {
	sent = time.Now()
	c.lines.mu.Unlock()
	o = peek()
	c.lines.mu.Lock()
	c.line.checkedAt = time.Now()
	return sent, o
}

// SitOutPause keeps the line from asking until a long pause is nearly over. With a turn after the pause, it would sleep on
// if somebody ended that early.
func (c *Call[D]) SitOutPause(ctx context.Context, peek func() Outlook) {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	for c.isPaused && c.checkWanted(ctx) == nil {
		sent, o := c.look(peek)
		c.isPaused = o.PausedFor > 2*lookahead && sent.Add(o.PausedFor).Before(c.end)
		c.line.forecast = forecast{turn: sent.Add(o.PausedFor)}
		c.line.pace.paid = later(c.line.pace.paid, c.line.forecast.turn)
		for next := sent.Add(lookahead); c.isPaused && time.Now().Before(next) && c.checkWanted(ctx) == nil; {
			c.nap(ctx, next)
		}
	}
}

// start reports whether the first holder starts. If it is so late that it would be too close to the next call, the line
// restarts. The second time, the call still starts, so that a process that is always late gets on.
func (c *Call[D]) start(now time.Time) bool {
	l, late := c.line, now.Sub(c.turn.at)
	hasOverslept := late > lateness && len(l.asking)+l.queue.Len() > 0
	if len(l.holders) > 1 {
		hasOverslept = late > max(lateness, l.holders[1].turn.at.Sub(c.turn.at)/2)
	}
	starts := !hasOverslept || c.wasLate
	c.wasLate = hasOverslept
	if starts {
		l.detach(c)
	}
	if hasOverslept {
		l.restart()
	}
	return starts
}
