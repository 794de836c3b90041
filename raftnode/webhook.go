package raftnode

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// confirmWebhook finishes a change of the URL, so that the very next warning is kept.
func (n *Node) confirmWebhook(ctx context.Context, revision uint64) error {
	if err := n.groups.ConfirmWebhook(ctx, revision); err != nil {
		return api.NewProblem(api.OutcomeUnknown,
			"the settings are saved, but some shards may not follow webhook_url yet: %s. "+
				"They will catch up automatically; repeat the change to be sure", api.AsProblem(err).Detail)
	}
	return nil
}

var errNoWebhookSecret = errors.New("no reachable node has --webhook-secret-file")

// signWebhook is a webhook.Signer. A node without the secret asks one that has it.
func (n *Node) signWebhook(ctx context.Context, content []byte) (signature string, err error) {
	if n.cfg.WebhookSecrets != nil {
		return n.cfg.WebhookSecrets.Sign(content), nil
	}
	for _, m := range n.peers.Others() {
		if s, ok := n.peers.Status(m.ID); ok && s.WebhookFingerprint != "" &&
			rpc.Call(ctx, n.port, m, rpc.MethodSignWebhook, content, &signature) == nil {
			return signature, nil
		}
	}
	return "", errNoWebhookSecret
}

func (n *Node) handleSignWebhook(_ context.Context, req json.RawMessage) (any, error) {
	var content []byte
	if err := json.Unmarshal(req, &content); err != nil {
		return nil, err
	}
	if n.cfg.WebhookSecrets == nil {
		return nil, errNoWebhookSecret
	}
	return n.cfg.WebhookSecrets.Sign(content), nil
}

// webhookStatus sums up what the leaders have reported.
func (n *Node) webhookStatus(members []member.Member) api.WebhookStatus {
	sum := n.groups.WebhookStatus()
	for _, m := range members {
		if s, ok := n.peers.Status(m.ID); ok && m.ID != n.self.ID {
			sum.Add(s.Webhook)
		}
	}
	sum.URL = api.RedactWebhookURL(n.CatalogView().Settings.WebhookURL)
	return sum
}

// Warnings are a backlog once they have waited this long.
const (
	backlogAfter        = time.Minute
	failingBacklogAfter = 5 * time.Second // if attempts have failed
)

// webhookWarnings says what keeps a member from delivering warnings.
func (n *Node) webhookWarnings(s *peers.Status) (list []string) {
	switch own := n.cfg.WebhookSecrets.Fingerprint(); {
	case n.CatalogView().Settings.WebhookURL == "":
		return nil
	case s.WebhookFingerprint == "":
		list = append(list, "it has no webhook secret, so its warnings wait unless another node can sign them; "+
			"restart it with --webhook-secret-file")
	case own != "" && s.WebhookFingerprint != own:
		list = append(list, fmt.Sprintf("its webhook secret differs from the one on %s; "+
			"use the same --webhook-secret-file on all nodes", n.self.ID.NodeID()))
	}
	w, age := s.Webhook, time.Duration(s.Webhook.OldestMS)*time.Millisecond
	if age >= backlogAfter || age >= failingBacklogAfter && w.LastError != "" {
		list = append(list, fmt.Sprintf("its shards have a webhook backlog of %s, up to %v old: %s; see docs/webhooks.md",
			describe.Count(w.Pending, "warning", "warnings"), age.Round(time.Second),
			cmp.Or(w.LastError, "the receiver has yet to catch up")))
	}
	if w.Dropped > 0 {
		list = append(list, fmt.Sprintf("its shards have dropped %s, because the webhook queue was full or "+
			"three days had passed; 'rlstore usage list' shows who is near a limit",
			describe.Count(int(w.Dropped), "warning", "warnings")))
	}
	return list
}
