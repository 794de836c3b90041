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
	Priority  bool    `json:"priority"`
}

// explain says why a take would be allowed or denied. It peeks at the bucket, and adds what the
// catalog knows about the key.
func (h *Handler) explain(w http.ResponseWriter, r *request) error {
	var req explainBody
	if err := readJSON(r, &req); err != nil {
		return err
	}
	cost := valueOr(req.Cost, 1)
	if err := api.CheckCost(cost); err != nil {
		return err
	}
	key := &keyBody{Policy: req.Policy, Key: req.Key, Anonymous: req.Anonymous}
	res, err := h.runOne(r, wire.Op{Kind: wire.Peek, Cost: cost, Priority: req.Priority, WantsReceipt: true}, key, false)
	if err != nil {
		return err
	}
	name, _ := api.CutAnonymous(*req.Policy)
	p, err := h.policy(r, name)
	if err != nil {
		return err
	}
	clusterEnforcement := h.Catalog.CatalogView().Enforcement.Enforcement
	smallestBurst := res.set.SmallestBurstIndex()
	// A cost above the burst only gets here if the policy is not enforced.
	exceedsBurst := smallestBurst >= 0 && cost > res.set.Limits[smallestBurst].Burst &&
		res.set.StoreSourceName() != api.SourceOverride
	if exceedsBurst {
		res.BindingIndex = smallestBurst
	}
	out := api.Explanation{
		State: res.stateWithUsed(), Cost: cost, Binding: res.set.Limits[res.BindingIndex].Name,
		PolicyEnforcement: p.Doc.Enforcement, ClusterEnforcement: clusterEnforcement,
		Enforcement: policy.MoreLenient(p.Doc.Enforcement, clusterEnforcement),
		Slot:        res.set.Slot(*req.Key), Shard: res.Commit.Shard, Headers: p.Doc.Headers, Check: p.Doc.Check,
	}
	out.Passes = out.RetryAfterMS == 0 && !exceedsBurst
	if last := out.Limits[len(out.Limits)-1]; last.Name == api.BlockLimit {
		out.BlockedForMS = last.ResetAfterMS
	}
	if res.set.Enforcement == wire.EnforceShadow { // also if all of the key's limits are on trial
		out.Enforcement = policy.MoreLenient(out.Enforcement, api.EnforcementShadow)
	}
	if override, ok := p.OverrideFor(*req.Key, h.Catalog.CatalogTime()); ok {
		out.Override, out.Plan = &override, override.Plan
	}
	if set, ok := h.Catalog.CatalogView().LimitSet(res.set.Policy); ok { // replies lack the headroom
		out.Headroom = headroomOf(set.ForKey(*req.Key))
	}
	for _, shard := range h.Cluster().Shards {
		if shard.ID == out.Shard {
			out.Leader = shard.Leader
		}
	}
	return respondOK(w, out)
}

func headroomOf(set *policy.Set) map[string]int64 {
	tokens := map[string]int64{}
	for _, l := range set.Limits {
		if share := l.Share(l.Headroom); share > 0 && set.Action == wire.NoAction {
			tokens[l.Name] = share
		}
	}
	return tokens
}
