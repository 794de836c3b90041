package group

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/observe/webhook"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/coalescer"
)

// Shard is one of the groups 1 to N, which replicate buckets.
type Shard struct {
	*Group
	Machine *fsm.Machine

	coalescer      *coalescer.Coalescer
	catalogCurrent func() bool   // see [Catalog.Current]
	catalogUsable  func() bool   // see [Catalog.Usable]
	catalogChanged chan struct{} // capacity 1; see [Groups.CatalogChanged]
	splitsChanged  chan struct{} // the same, for followSplits
	deliveries     webhook.Stats
}

func startShard(g *Group, machine *fsm.Machine, catalog *Catalog) *Shard {
	s := &Shard{
		Group: g, Machine: machine,
		catalogCurrent: catalog.Current, catalogUsable: catalog.Usable, catalogChanged: make(chan struct{}, 1),
		splitsChanged: make(chan struct{}, 1),
	}
	s.coalescer = coalescer.New(g.ID, g.Replica, g.clusterTime)
	s.coalescer.Admit = s.admit
	g.Replica.Start(s)
	return s
}

const (
	// settingsEvery is how often the leader of a shard checks for changes to the cluster's settings.
	settingsEvery = time.Second
	// timeOfDayEvery is how often the leader of a shard compares the shard's time of day
	// with the members' clocks. It also does so when it starts to lead.
	timeOfDayEvery = 10 * time.Second
)

// FirstEntry returns the entry that assigns the shard its slots.
func (s *Shard) FirstEntry(timestamp uint64) ([]byte, error) {
	if s.Machine.Stats().SlotMapVersion > 0 {
		return nil, nil
	}
	view := s.catalogView()
	if view.SlotMapVersion() == 0 {
		return nil, errors.New("the catalog has no slot map yet")
	}
	others := func(r api.SlotRange) bool { return r.Shard != s.ID }
	owned := slices.DeleteFunc(slices.Clone(view.SlotMap.Ranges), others)
	return fsm.EncodeSlots(timestamp, view.SlotMapVersion(), owned), nil
}

// errOldFormat means that [Groups.ServesFormat] is false.
var errOldFormat = api.NewProblem(api.NoLeader,
	"this node is starting, or is waiting for a majority of the nodes to raise the cluster's data format")

// prerequisite returns the entry that gives a shard the cluster's secret, or nil if the shard has it. It comes before
// all other entries in the format, so no receipt lacks a seal.
//
// In an old format, its error keeps the leader from serving or proposing anything. Other nodes may already send
// operations that would halt the replicas in an entry of that format.
func (g *Group) prerequisite(shard *fsm.Machine, format uint8) ([]byte, error) {
	if !formats.Served.In(format) {
		return nil, errOldFormat
	}
	if shard.Stats().HasSecret {
		return nil, nil
	}
	secret, found := g.catalogView().Secret()
	if !found { // at startup, node.json is ahead of the catalog
		return nil, errors.New("this node's copy of the catalog has no secret for receipts yet")
	}
	return fsm.EncodeSecret(g.clusterTime.Now(), secret), nil
}

// Serve accepts takes, and keeps the shard's settings in step with the catalog.
func (s *Shard) Serve(ctx context.Context) {
	if s.Replica.MayHaveLostEntries() && s.recordGap(ctx) != nil {
		return
	}
	term := s.Replica.Term()
	s.beginServing()
	defer s.endServing()
	s.correctTimeOfDay() // before the first take
	s.syncMemoryLimit()
	s.syncWebhook(true)
	s.proposeRestoreEnd()
	s.coalescer.SetLeading(true)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { s.peers.AnnounceLeadership(ctx, s.ID, term) })
	tasks.Go(func() { s.switchBuckets(ctx) })
	tasks.Go(func() { s.followPlacement(ctx) })
	tasks.Go(func() { s.followSplits(ctx) })
	tasks.Go(func() { s.deliverWarnings(ctx) })
	tasks.Go(func() { s.sweep(ctx) })
	defer s.coalescer.SetLeading(false)
	timeOfDay, settings := time.Tick(timeOfDayEvery), time.Tick(settingsEvery)
	for {
		select {
		case <-ctx.Done():
			return
		case <-timeOfDay:
			s.correctTimeOfDay()
		case <-settings:
			s.syncMemoryLimit()
			s.syncWebhook(false)
			s.proposeRestoreEnd()
		}
	}
}

// Pause waits for the takes in progress, and rejects new ones.
func (s *Shard) Pause(ctx context.Context) (resume func(), err error) { return s.coalescer.Pause(ctx) }

// Time returns the approximate cluster time of the shard.
func (s *Shard) Time() uint64 { return s.clusterTime.Estimate(s.Machine.Stats().Timestamp) }

// SetDiskLow starts or stops rejecting takes because they could fill the disk.
func (s *Shard) SetDiskLow(low bool) { s.coalescer.SetDiskLow(low) }

// syncMemoryLimit proposes the cluster's bucket memory limit if the shard's limit differs.
func (s *Shard) syncMemoryLimit() {
	current, limit := s.catalogCurrent(), min(s.catalogView().MemoryLimit(s.ID), fsm.MaxMemoryLimit)
	if current && !s.isForking() && limit != s.Machine.Stats().ClusterMemoryLimit {
		s.Replica.Propose(fsm.EncodeMemoryLimit(s.clusterTime.Now(), limit))
	}
}

// correctTimeOfDay proposes an entry that sets a shard's time of day, unless the members'
// clocks agree with it. There is no need to wait for the entry, because later takes come after
// it in the log.
func (s *Shard) correctTimeOfDay() {
	clocks, members := s.memberClocks()
	offset, timestamp := s.Machine.Stats().WallOffset, s.clusterTime.Now()
	if offset == 0 { // never set, so any clock is better than none
		members = len(clocks)
	} else {
		clocks = clustertime.WithoutUnset(clocks)
	}
	current := int64(timestamp) + offset
	agreed := clustertime.MajorityTime(current, clocks, members)
	if time.Duration(agreed-current).Abs() > clustertime.Tolerance {
		s.logger.Info("setting the date and time for calendar windows", "to", time.Unix(0, agreed).UTC())
		s.Replica.Propose(fsm.EncodeClock(timestamp, agreed))
	}
}
