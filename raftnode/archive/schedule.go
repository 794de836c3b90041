package archive

import (
	"cmp"
	"context"
	"io"
	"math/rand/v2"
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
	// lookingRetry replaces lastRetry while takes wait for a listing.
	lookingRetry = 10 * time.Second
	// maxStagger is how long a node gives the one before it, if all find at once that a backup is missing.
	maxStagger = 10 * time.Second
	// afterChange is how long it waits with the backup after a restore or a step of the setup. The next step may come
	// meanwhile, and all nodes find the second in the backup's name later than the change.
	afterChange = 2 * time.Second
	// maxSetup bounds the setup, whose edits could otherwise put off the first backup forever.
	maxSetup = 5 * time.Minute
	// alwaysKept is how many backups stay, however old they are.
	alwaysKept = 3
	// awaitClocks is how long after its start a node waits for other clocks, before it dates a backup by its own.
	awaitClocks = 5 * time.Second
)

// schedule is the state of [Archive.Run].
type schedule struct {
	*Archive
	saved string // the name of the last backup that this process has saved
	read  string // and that it has read back

	startedAt   time.Time
	hasWarned   bool    // that the cluster awaits a restore
	lastRestore *uint64 // nil before the first round
	revision    uint64
	changedAt   time.Time // when this process last saw a restore or a step of the setup; earlier backups lack that
}

// Run saves and deletes backups until ctx ends.
func (a *Archive) Run(ctx context.Context) {
	s := schedule{Archive: a, startedAt: time.Now()}
	// Takes wait for the first listing, so it runs while the nodes elect their leaders.
	backups, err := a.list(ctx)
	if err == nil { // the first round reports errors
		s.publish(backups)
	}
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
			effect := "takes are not affected"
			if !c.HasPolicies && a.IsLooking() {
				retryAfter, effect = min(retryAfter, lookingRetry), "takes fail as in an outage for a few minutes"
			}
			a.cfg.Logger.Warn("backups are failing; "+effect, "error", err)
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
	isEdited := s.lastRestore != nil && s.revision != c.Revision
	s.lastRestore, s.revision, s.hadPolicies = &c.LastRestore, c.Revision, s.hadPolicies || c.HasPolicies
	if !c.HasPolicies {
		s.neededSince = time.Time{}
	} else if s.neededSince.IsZero() || s.neededSince.After(c.Now) {
		s.neededSince = c.Now
	}
	if isRestored || isEdited && s.isInSetup(c) || s.changedAt.After(c.Now) {
		s.changedAt = c.Now
	}
}

// isInSetup reports whether a cluster is getting its first policies and tokens, which arrive one by one.
func (s *schedule) isInSetup(c Cluster) bool {
	isEarly := c.Now.Sub(s.neededSince) < min(maxSetup, s.cfg.Interval/2-afterChange)
	return isEarly && len(s.ownAmong(s.backups, c)) < alwaysKept
}

// isDue reports whether this node should save a backup now. The node that saved the newest one goes on time. The others wait
// in order of rank, for at most half an interval, so a shared destination gets about one backup in each.
func (s *schedule) isDue(c Cluster) bool {
	step := s.cfg.Interval / time.Duration(2*c.Nodes)
	stagger := time.Duration(c.Rank) * min(step, maxStagger)
	isTooSoon := c.Now.Sub(s.neededSince) < stagger || c.Now.Sub(s.changedAt) < afterChange+stagger
	awaitsClocks := c.IsUnconfirmed && time.Since(s.startedAt) < awaitClocks
	if s.isReadOnly || !c.HasPolicies || isTooSoon || awaitsClocks {
		return false
	}
	own := s.ownAmong(s.backups, c)
	if own == nil || own[len(own)-1].SavedAt.Before(s.changedAt) {
		return true
	}
	newest, wait := own[len(own)-1], s.cfg.Interval
	if newest.Name != s.saved {
		wait += time.Duration(c.Rank+1) * step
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
	if !s.hasWarned && s.Status().AwaitsRestore {
		s.hasWarned = true
		s.cfg.Logger.Warn("takes fail: " + api.AwaitsRestore + "; 'rlstore status' shows the command")
	}
	if s.isReadOnly {
		return nil
	}
	defer s.checkRights(ctx, c) // also after a failure, because the destination may be full
	if !s.isDue(c) {
		return nil
	}
	b, err := s.save(ctx, c)
	if err != nil {
		return err
	}
	s.saved = b.Name
	s.publish(append(slices.Clip(backups), b))
	return nil
}

func (s *schedule) publish(backups []api.Backup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.backups, s.looksUntil = backups, time.Time{}
}

// checkRights tries to read the newest backup and to delete old ones, and warns of what fails.
func (s *schedule) checkRights(ctx context.Context, c Cluster) {
	readFailure := s.failed("read the backups at", s.readBack(ctx, c))
	deleteFailure := s.failed("delete old backups at", s.prune(ctx, c))
	if ctx.Err() != nil {
		return
	}
	before := len(s.Warnings())
	s.mu.Lock()
	s.readFailure, s.deleteFailure = readFailure, deleteFailure
	s.mu.Unlock()
	if warnings := s.Warnings(); len(warnings) > before {
		s.cfg.Logger.Warn("the destination for backups needs attention", "problems", warnings)
	}
}

// readBack reads the start of the newest backup, because nothing else would before a restore.
func (s *schedule) readBack(ctx context.Context, c Cluster) error {
	own := s.ownAmong(s.backups, c)
	if own == nil || own[len(own)-1].Name == s.read {
		return nil
	}
	name := own[len(own)-1].Name
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	content, err := s.dest.open(ctx, name)
	if err != nil {
		return err
	}
	defer content.Close()
	if _, err := io.ReadFull(content, make([]byte, 1)); err != nil {
		return err
	}
	s.read = name
	return nil
}

// maxFailedRemovals ends a round of pruning, because a bucket that rejects all of them gathers thousands of backups.
const maxFailedRemovals = 5

func (s *schedule) prune(ctx context.Context, c Cluster) (firstErr error) {
	c.Now = c.Now.Add(-c.Lead)
	old := expired(s.ownAmong(s.backups, c), c.Now, s.cfg.Keep)
	failures := 0
	for _, i := range rand.Perm(len(old)) { // so that locked ones don't always come first
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		if err := s.dest.remove(ctx, old[i].Name); err != nil {
			firstErr = cmp.Or(firstErr, err)
			failures++
		}
		isSilent := ctx.Err() != nil
		cancel()
		if isSilent || failures == maxFailedRemovals {
			break
		}
	}
	return firstErr
}

// expired returns the backups that are older than keep, except for the newest few. own has the oldest first.
//
// A gap of more than a day counts as at most half of keep. The clocks may have jumped ahead, and then only the
// backups from before the gap can undo the damage.
func expired(own []api.Backup, now time.Time, keep time.Duration) []api.Backup {
	if keep == Off {
		return nil
	}
	var age time.Duration
	next := now
	for i, b := range slices.Backward(own) {
		gap := next.Sub(b.SavedAt)
		if gap > 24*time.Hour {
			gap = min(gap, keep/2)
		}
		age += gap
		if age > keep && i < len(own)-alwaysKept {
			return own[:i+1]
		}
		next = b.SavedAt
	}
	return nil
}
