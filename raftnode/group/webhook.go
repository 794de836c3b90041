package group

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/webhook"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// ConfirmWebhook returns once the log of every shard says whether the catalog has a webhook URL, as of a revision or
// later. It outlasts elections until ctx ends.
func (gs *Groups) ConfirmWebhook(ctx context.Context, revision uint64) error {
	for id := uint32(1); id < gs.Count(); id++ { // a split may add shards meanwhile
		err := outlastElections(ctx, func() error {
			version, err := onLeaderOf(ctx, gs, id, rpc.MethodConfirmWebhook, revision, gs.findShard, (*Shard).confirmWebhook)
			if err == nil && version > gs.cfg.CatalogMachine.View().SlotMapVersion() { // Count lacks its child
				return api.NewProblem(api.NoLeader, "shard %d is being split", id)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// confirmWebhook runs on the leader.
func (s *Shard) confirmWebhook(ctx context.Context, revision uint64) (slotMapVersion uint64, err error) {
	switch view := s.catalogView(); {
	case !s.Serving():
		return 0, replica.NotLeader(s.ID)
	case view.Revision < revision:
		return 0, api.NewProblem(api.NoLeader, "%s has not caught up with the catalog yet", s)
	}
	_, _, err = s.Replica.Apply(ctx, s.webhookEntry(s.wantsWebhook()))
	return s.slotMapVersion(), err
}

// wantsWebhook reports whether the cluster has a URL. The shard may know better than this node's copy of the catalog.
func (s *Shard) wantsWebhook() (on bool, revision uint64) {
	view, state := s.catalogView(), s.Machine.Stats().Webhook
	if view.Revision < state.Revision {
		return state.IsOn(), state.Revision
	}
	return view.Settings.WebhookURL != "", view.Revision
}

func (s *Shard) webhookEntry(on bool, revision uint64) []byte {
	var seed uint64
	if on {
		seed = rand.Uint64() | 1
	}
	return fsm.EncodeWebhook(s.clusterTime.Now(), revision, seed)
}

// syncWebhook makes up for a [Groups.ConfirmWebhook] that has failed. A new leader also replaces the seed.
func (s *Shard) syncWebhook(newLeader bool) {
	if on, revision := s.wantsWebhook(); on != s.Machine.Stats().Webhook.IsOn() || on && newLeader {
		s.Replica.Propose(s.webhookEntry(on, revision))
	}
}

// deliverWarnings runs on the leader until ctx ends.
func (s *Shard) deliverWarnings(ctx context.Context) {
	needed := func() bool {
		stats := s.Machine.Stats()
		return (stats.Webhook.IsOn() || stats.Outbox.Len > 0) && s.catalogUsable()
	}
	if poll.Until(ctx, settingsEvery, needed) != nil {
		return
	}
	sender := webhook.Sender{
		Client: s.cfg.Webhooks, Queue: s.Machine.Outbox(), URL: s.webhookURL, Now: s.wallTime,
		Stats: &s.deliveries, Logger: s.logger,
		Ack: func(ctx context.Context, acks []fsm.Ack) error {
			_, _, err := s.Replica.Apply(ctx, fsm.EncodeAcks(s.clusterTime.Now(), acks))
			return err
		},
	}
	sender.Run(ctx)
}

var errNoWebhookURL = errors.New("the cluster has no webhook URL, or this node has an old one")

func (s *Shard) webhookURL() (string, error) {
	view := s.catalogView()
	if view.Settings.WebhookURL == "" || view.Revision < s.Machine.Stats().Webhook.Revision {
		return "", errNoWebhookURL
	}
	return view.Settings.WebhookURL, nil
}

// wallTime returns the shard's time of day, on its leader. So one wrong clock neither spoils signatures nor expires
// warnings.
func (s *Shard) wallTime() time.Time {
	return time.Unix(0, int64(s.clusterTime.Now())+s.Machine.Stats().WallOffset)
}

// webhookStatus is zero unless this node is the leader.
func (s *Shard) webhookStatus() (status api.WebhookStatus) {
	stats := s.Machine.Stats()
	if !s.Serving() || !stats.Webhook.IsOn() && stats.Outbox.Len == 0 {
		return status
	}
	status.Pending, status.Dropped = stats.Outbox.Len, stats.Webhook.Dropped(s.clusterTime.Now())
	if status.Pending > 0 && stats.Webhook.IsOn() { // without a URL, restored warnings aren't late
		status.OldestMS = max(0, s.wallTime().Sub(time.Unix(0, stats.Outbox.Since)).Milliseconds())
		status.LastError = s.deliveries.LastError()
	}
	return status
}

// WebhookStatus sums up the shards that this node leads.
func (gs *Groups) WebhookStatus() (sum api.WebhookStatus) {
	for _, s := range gs.Shards() {
		sum.Add(s.webhookStatus())
	}
	return sum
}
