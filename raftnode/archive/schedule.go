package archive

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
)

const (
	// tick is how often a node looks at its clock.
	tick = 100 * time.Millisecond
	// listEvery is how often it looks at the destination while nothing is due, unless the interval is shorter.
	listEvery = time.Minute
	// After a failure, it waits for firstRetry, then twice as long each time, up to lastRetry or the interval.
	firstRetry, lastRetry = time.Second, 5 * time.Minute
	// maxStagger is how long a node gives the one before it, if all find at once that a backup is missing.
	maxStagger = 10 * time.Second
	// afterRestore is how long it waits with the backup after a restore, so that all nodes find the second in its name later.
	afterRestore = 2 * time.Second
	// alwaysKept is how many backups stay, however old they are.
	alwaysKept = 3
)

// schedule is the state of [Archive.Run].
type schedule struct {
	*Archive
	saved string // the name of the last backup that this process has saved

	lastRestore *uint64   // nil before the first round
	restoredAt  time.Time // when this process last saw that change; earlier backups have other data
}

// Run saves and deletes backups until ctx ends.
func (a *Archive) Run(ctx context.Context) {
	s := schedule{Archive: a}
	var lastRound time.Time
	var retryAfter time.Duration // 0 unless the last round has failed
	poll.Every(ctx, tick, func(ctx context.Context) {
		c, ok := a.cfg.Cluster()
		if !ok {
			return
		}
		s.noteNeed(c)
		wait := cmp.Or(retryAfter, min(listEvery, a.cfg.Interval/2))
		if time.Since(lastRound) < wait && (retryAfter > 0 || !s.isDue(c)) {
			return
		}
		err := s.round(ctx, c)
		if lastRound = time.Now(); err == nil {
			retryAfter = 0
		} else if ctx.Err() == nil {
			retryAfter = min(max(2*retryAfter, firstRetry), lastRetry, a.cfg.Interval)
			a.cfg.Logger.Warn("backups are failing; takes are not affected", "error", err)
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.failure = err
	})
}

func (s *schedule) noteNeed(c Cluster) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isRestored := s.lastRestore != nil && *s.lastRestore != c.LastRestore
	if s.lastRestore = &c.LastRestore; isRestored || s.restoredAt.After(c.Now) {
		s.restoredAt = c.Now
	}
	if !c.HasPolicies {
		s.neededSince = time.Time{}
	} else if s.neededSince.IsZero() || s.neededSince.After(c.Now) {
		s.neededSince = c.Now
	}
}

// isDue reports whether this node should save a backup now. The node that saved the newest one goes on time. The others wait
// for their turns, within half an interval, so a shared destination gets about one backup in each.
func (s *schedule) isDue(c Cluster) bool {
	turn := s.cfg.Interval / time.Duration(2*c.Nodes)
	stagger := time.Duration(c.Rank) * min(turn, maxStagger)
	if !c.HasPolicies || c.Now.Sub(s.neededSince) < stagger || c.Now.Sub(s.restoredAt) < afterRestore+stagger {
		return false
	}
	own := s.ownAmong(s.backups, c)
	if own == nil || own[len(own)-1].SavedAt.Before(s.restoredAt) {
		return true
	}
	newest, wait := own[len(own)-1], s.cfg.Interval
	if newest.Name != s.saved {
		wait += time.Duration(c.Rank+1) * turn
	}
	return c.Now.Sub(newest.SavedAt) >= wait
}

// round lists the destination, and does what is due.
func (s *schedule) round(ctx context.Context, c Cluster) error {
	backups, err := s.list(ctx)
	if err != nil {
		return err
	}
	s.publish(backups)
	if s.isDue(c) {
		err = s.failed("save a backup to", s.save(ctx, c))
	}
	// Also after a failure, because the destination may be full.
	return cmp.Or(err, s.failed("delete old backups at", s.prune(ctx, c)))
}

func (s *schedule) publish(backups []api.Backup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.backups = backups
}

func (s *schedule) save(ctx context.Context, c Cluster) error {
	b, _ := parseName(nameOf(c.ID, c.Now))
	err := s.cfg.Save(ctx, func(content *io.SectionReader) error {
		b.SizeBytes = content.Size()
		ctx, cancel := context.WithTimeout(ctx, callTimeout+time.Duration(b.SizeBytes/minRate)*time.Second)
		defer cancel()
		return s.dest.put(ctx, b.Name, content)
	})
	if err != nil {
		return err
	}
	s.cfg.Logger.Info("saved a backup", "name", b.Name, "bytes", b.SizeBytes)
	s.saved = b.Name
	s.publish(append(slices.Clip(s.backups), b))
	return nil
}

func (s *schedule) prune(ctx context.Context, c Cluster) error {
	own := s.ownAmong(s.backups, c)
	for _, b := range own[:max(0, len(own)-alwaysKept)] {
		if c.Now.Sub(b.SavedAt) <= s.cfg.Keep {
			break
		}
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		err := s.dest.remove(ctx, b.Name)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}
