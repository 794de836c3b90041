package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

const (
	// callTimeout bounds a call to the destination. A transfer also gets a second for each minRate bytes.
	callTimeout = 20 * time.Second
	minRate     = 256 << 10
	// newFor is how long a new cluster warns about the backups of another.
	newFor = 24 * time.Hour
	// maxLooking is how long an empty node waits for a destination that it can't list.
	maxLooking = 5 * time.Minute
	// maxOthers bounds the other clusters in a node's status.
	maxOthers = 20
	// maxSkew is how far another node's clock may be ahead before its backups count as dated in the future.
	maxSkew = time.Minute
)

// Off is an interval that writes nothing to the destination, or a time to keep that deletes nothing.
const Off time.Duration = math.MinInt64

// Config configures an [Archive].
type Config struct {
	To       string // see [CheckDestination]
	Interval time.Duration
	Keep     time.Duration
	Node     string // this node's ID
	// Cluster describes the cluster. ok is false while this node doesn't know it, or is no member.
	Cluster func() (c Cluster, ok bool)
	// Save writes a checked backup to a temporary file, and passes that to use.
	Save   func(ctx context.Context, use func(*io.SectionReader) error) error
	Logger *slog.Logger
}

// Cluster is what the schedule depends on.
type Cluster struct {
	Now           time.Time     // dates backups
	IsUnconfirmed bool          // no majority of the clocks agrees on Now
	Lead          time.Duration // how far Now is ahead of the time that a majority of the clocks has passed

	ID          string
	NewSince    time.Time // when it started without any data; zero if it has been restored, recovered or upgraded
	LastRestore uint64    // changes with each restore
	Revision    uint64    // changes with each edit of the catalog
	HasPolicies bool
	HasBuckets  bool
	Rank, Nodes int // this node's position among the members, from 0; and their number
}

// Archive is a node's view of its destination. It is safe for concurrent use.
type Archive struct {
	cfg  Config
	dest destination
	// isReadOnly stands for the interval Off. cfg.Interval then only paces the listings.
	isReadOnly bool

	mu          sync.Mutex   // guards the rest, which only Run changes
	backups     []api.Backup // as last listed, the oldest first
	failure     error        // of the last round
	neededSince time.Time    // since when this process has known that the cluster has policies
	hadPolicies bool         // at any time that this process knows of
	looksUntil  time.Time    // zero once a listing has succeeded
	// Neither keeps backups from being saved.
	readFailure, deleteFailure error
}

// New returns an archive. It doesn't touch the destination.
func New(cfg Config) *Archive {
	a := &Archive{cfg: cfg, dest: newDestination(cfg.To, cfg.Node), isReadOnly: cfg.Interval == Off}
	a.looksUntil = time.Now().Add(maxLooking)
	if a.isReadOnly {
		a.cfg.Interval = time.Hour
	}
	return a
}

// List returns the backups of all clusters at the destination. The error is an *api.Problem.
func (a *Archive) List(ctx context.Context) (api.BackupList, error) {
	backups, err := a.list(ctx)
	if err != nil {
		return api.BackupList{}, api.NewProblem(api.Conflict, "node %s %v", a.cfg.Node, err)
	}
	c, _ := a.cfg.Cluster()
	return api.BackupList{NodeID: a.cfg.Node, ClusterID: c.ID, Destination: a.cfg.To, Backups: backups}, nil
}

func (a *Archive) list(ctx context.Context) ([]api.Backup, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	files, err := a.dest.list(ctx)
	return backupsAmong(files), a.failed("list the backups at", err)
}

// Read passes the content of a backup to use. Its own errors are *api.Problem.
func (a *Archive) Read(ctx context.Context, name string, use func(io.Reader) error) error {
	if _, ok := parseName(name); !ok {
		return api.NewProblem(api.InvalidRequest, "%.100q is not the name of a backup; 'rlstore snapshot list' shows them", name)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stall := time.AfterFunc(callTimeout, cancel)
	content, err := a.dest.open(ctx, name)
	if !stall.Stop() && err != nil {
		err = context.DeadlineExceeded
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return api.NewProblem(api.NotFound, "node %s has no backup %s at %s; 'rlstore snapshot list' shows those it has",
			a.cfg.Node, name, a.cfg.To)
	case err != nil:
		return api.NewProblem(api.Conflict, "nothing was changed: node %s %v", a.cfg.Node, a.failed("read the backup at", err))
	}
	defer content.Close()
	return use(stallReader{content, stall})
}

// SaveNow saves a backup outside the schedule, and returns its name. That is "" if the schedule would save none either.
func (a *Archive) SaveNow(ctx context.Context) (name string, _ error) {
	c, ok := a.cfg.Cluster()
	if !ok || !c.HasPolicies || a.isReadOnly {
		return "", nil
	}
	backups, err := a.list(ctx)
	if err != nil {
		return "", err
	}
	// Names have whole seconds, and this must not overwrite a backup.
	for slices.ContainsFunc(backups, func(b api.Backup) bool { return b.Name == nameOf(c.ID, c.Now) }) {
		time.Sleep(time.Second)
		c.Now = c.Now.Add(time.Second)
	}
	b, err := a.save(ctx, c)
	return b.Name, err
}

func (a *Archive) save(ctx context.Context, c Cluster) (api.Backup, error) {
	b, _ := parseName(nameOf(c.ID, c.Now))
	err := a.cfg.Save(ctx, func(content *io.SectionReader) error {
		b.SizeBytes = content.Size()
		ctx, cancel := context.WithTimeout(ctx, callTimeout+time.Duration(b.SizeBytes/minRate)*time.Second)
		defer cancel()
		return a.dest.put(ctx, b.Name, content)
	})
	if err != nil {
		return api.Backup{}, a.failed("save a backup to", err)
	}
	a.cfg.Logger.Info("saved a backup", "name", b.Name, "bytes", b.SizeBytes)
	return b, nil
}

// stallReader lets a timer fire if a single read takes too long.
type stallReader struct {
	from  io.Reader
	stall *time.Timer
}

func (r stallReader) Read(p []byte) (int, error) {
	r.stall.Reset(callTimeout)
	defer r.stall.Stop()
	return r.from.Read(p)
}

// failed says what could not be done with the destination, unless err is nil.
func (a *Archive) failed(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		err = errors.New("it did not answer in time")
	}
	return fmt.Errorf("can't %s %s: %w", what, a.cfg.To, err)
}

// Status returns what the last round has found. It never waits for the destination.
func (a *Archive) Status() *api.BackupStatus {
	s := &api.BackupStatus{Destination: a.cfg.To}
	c, ok := a.cfg.Cluster()
	if !ok {
		return s
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	since := a.neededSince
	if own := a.ownAmong(a.backups, c); own != nil {
		s.Last = &own[len(own)-1]
		since = s.Last.SavedAt.Add(time.Second) // the name is rounded down
		s.AgeMS = max(0, c.Now.Sub(s.Last.SavedAt).Milliseconds())
	}
	switch overdue := 2 * a.cfg.Interval; {
	case a.failure != nil:
		s.Problem = a.failure.Error()
	case a.isReadOnly:
	case c.HasPolicies && !since.IsZero() && c.Now.Sub(since) > overdue:
		s.Problem = fmt.Sprintf("no backup has reached %s for over %s; check that it responds",
			a.cfg.To, describe.DurationMS(overdue.Milliseconds()))
	}
	others := newestOfOthers(a.backups, c)
	s.AwaitsRestore = others != nil && a.isUnused(c)
	if s.AwaitsRestore || others != nil && c.Now.Sub(c.NewSince) < newFor {
		s.OfOtherCluster, s.OfOtherClusters, s.RestoreNeedsForce = &others[0], &others, c.HasPolicies || c.HasBuckets
	}
	return s
}

// isUnused reports whether a cluster has had neither a policy nor a restore. a.mu is held.
func (a *Archive) isUnused(c Cluster) bool {
	return !c.HasPolicies && !a.hadPolicies && c.LastRestore == 0 && a.ownAmong(a.backups, c) == nil
}

// IsLooking reports whether the node has yet to find out if its cluster awaits a restore.
func (a *Archive) IsLooking() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.hadPolicies && time.Now().Before(a.looksUntil)
}

// Warnings says what is wrong with a destination that takes backups.
func (a *Archive) Warnings() (list []string) {
	c, ok := a.cfg.Cluster()
	a.mu.Lock()
	defer a.mu.Unlock()
	isMisdated := func(b api.Backup) bool { return b.ClusterID == c.ID && c.isInFuture(b) }
	if i := slices.IndexFunc(a.backups, isMisdated); i >= 0 && ok && !c.IsUnconfirmed {
		list = append(list, fmt.Sprintf("backup %s and any later ones are dated in the future. If the clocks are "+
			"right now, move them out of %s, or they will be mistaken for new backups once their dates arrive",
			a.backups[i].Name, a.cfg.To))
	}
	if a.readFailure != nil {
		list = append(list, fmt.Sprintf("%v. Backups are saved, but a restore would fail; grant the node read access",
			a.readFailure))
	}
	if a.deleteFailure != nil {
		list = append(list, fmt.Sprintf("%v. New ones are saved; grant the node delete access, or set --backup-keep off",
			a.deleteFailure))
	}
	return list
}

// RestoreWarning names a backup that [Archive.Status] doesn't suggest because it is dated in the future, or returns "".
func (a *Archive) RestoreWarning() string {
	suggested := a.Status().OfOtherClusters
	if suggested == nil {
		return ""
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range slices.Backward(a.backups) {
		isOlder := func(s api.Backup) bool { return s.ClusterID == b.ClusterID && s.SavedAt.Before(b.SavedAt) }
		if slices.ContainsFunc(*suggested, isOlder) {
			return fmt.Sprintf("backup %s is dated in the future, so it isn't suggested for a restore; "+
				"either a wrong clock dated it, or this cluster's clocks are behind", b.Name)
		}
	}
	return ""
}

func (c Cluster) isInFuture(b api.Backup) bool { return b.SavedAt.Sub(c.Now) > maxSkew }

// newestOfOthers returns the newest backup of each cluster besides c, the newest first. The real age of a backup from
// the future is unknown, so it ranks below all others.
func newestOfOthers(backups []api.Backup, c Cluster) (newest []api.Backup) {
	if i := slices.IndexFunc(backups, c.isInFuture); i >= 0 {
		backups = slices.Concat(backups[i:], backups[:i])
	}
	seen := map[string]bool{c.ID: true}
	for _, b := range slices.Backward(backups) {
		if !seen[b.ClusterID] && len(newest) < maxOthers {
			seen[b.ClusterID], newest = true, append(newest, b)
		}
	}
	return newest
}

// ownAmong returns the backups of c, the oldest first. One from the future would hold up all others, so it doesn't count.
func (a *Archive) ownAmong(backups []api.Backup, c Cluster) (own []api.Backup) {
	for _, b := range backups {
		if b.ClusterID == c.ID && b.SavedAt.Sub(c.Now) < a.cfg.Interval {
			own = append(own, b)
		}
	}
	return own
}
