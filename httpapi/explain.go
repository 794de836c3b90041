package httpapi

import (
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

type explainBody struct {
	Policy    *string `json:"policy"`
	Key       *string `json:"key"`
	Cost      *int64  `json:"cost"`
	Anonymous bool    `json:"anonymous"`
}

// explain says why a take would be allowed or denied. It peeks at the bucket, and adds what the
// catalog knows about the key.
func (s *Service) explain(w http.ResponseWriter, r *request) error {
	var req explainBody
	if err := readJSON(r, &req); err != nil {
		return err
	}
	cost := valueOr(req.Cost, 1)
	if err := api.CheckCost(cost); err != nil {
		return err
	}
	if err := r.awaitTurn(); err != nil {
		return err
	}
	key := &keyBody{Policy: req.Policy, Key: req.Key, Anonymous: req.Anonymous}
	a, err := s.runOne(r, wire.Op{Kind: wire.Peek, Cost: cost}, key, false)
	if err != nil {
		return err
	}
	p, err := s.policy(*req.Policy)
	if err != nil {
		return err
	}
	clusterEnforcement := s.Node.Catalog().Enforcement.Enforcement
	tightest := a.set.SmallestBurst()
	// A cost above the burst only gets here if the policy is not enforced.
	exceedsBurst := tightest >= 0 && cost > a.set.Limits[tightest].Burst
	if exceedsBurst {
		a.res.Binding = tightest
	}
	out := api.Explanation{
		State: a.state(true), Cost: cost, Binding: a.set.Limits[a.res.Binding].Name,
		PolicyEnforcement: p.Doc.Enforcement, ClusterEnforcement: clusterEnforcement,
		Enforcement: policy.Milder(p.Doc.Enforcement, clusterEnforcement),
		Slot:        a.set.Slot(*req.Key), Shard: a.res.Commit.Shard,
	}
	out.Passes = out.RetryAfterMS == 0 && !exceedsBurst
	if override, ok := p.Matching(*req.Key, s.Node.CatalogTime()); ok {
		out.Override = &override
	}
	for _, shard := range s.Cluster().Shards {
		if shard.ID == out.Shard {
			out.Leader = shard.Leader
		}
	}
	return respondOK(w, out)
}
