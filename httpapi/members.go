package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/audit"
)

// Members changes the nodes and leaders of the cluster. Errors are problems.
type Members interface {
	// Transfer transfers the leadership of a shard to a node, or to the least loaded node if to
	// is "". It returns once the new leader is serving.
	Transfer(ctx context.Context, shard uint32, to string) (leader string, err error)
	// AddMember adds a running node to the cluster. It is idempotent. The addresses are empty if the
	// node is in api.Cluster.Waiting.
	AddMember(ctx context.Context, id, raft, http string) error
	// RemoveMember removes a node from the cluster. If it fails halfway, repeat it.
	RemoveMember(ctx context.Context, id string) error
	// ReplaceMember replaces a node that has lost its disk with the waiting node of the same id.
	ReplaceMember(ctx context.Context, id string) error
	// FinalizeUpgrade switches the cluster to the newest format that all members support.
	FinalizeUpgrade(ctx context.Context) error
	// Drain makes this node transfer leadership of the shards that it leads. Until it restarts, it leads a shard
	// only if no other node can.
	Drain(ctx context.Context) error
}

type transferBody struct {
	To *string `json:"to"`
}

func (h *Handler) transferLeader(w http.ResponseWriter, r *request) error {
	id := mux.Vars(r.Request)["id"]
	shard, err := strconv.ParseUint(id, 10, 32)
	if err != nil {
		return api.NewProblem(api.NotFound, "there is no shard %.40q; use a number (0 is the catalog)", id)
	}
	var req transferBody
	if err := readOptionalJSON(r, &req); err != nil {
		return err
	}
	to := valueOr(req.To, "")
	if req.To != nil && to == "" {
		return api.NewProblem(api.InvalidRequest, "the 'to' field is empty; set it to a node id or remove it")
	}
	if err := r.beginChange(audit.Change{Member: to, Shard: new(shard)}); err != nil {
		return err
	}
	if err := h.checkForwarding(r, uint32(shard)); err != nil {
		return err
	}
	leader, err := h.Members.Transfer(r.Context(), uint32(shard), to)
	if err != nil {
		return err
	}
	return respondOK(w, api.TransferResponse{Shard: uint32(shard), Leader: leader})
}

func (h *Handler) addMember(w http.ResponseWriter, r *request) error {
	var m api.MemberRequest
	if err := readJSON(r, &m); err != nil {
		return err
	}
	if err := m.Check(); err != nil {
		return err
	}
	return h.changeCluster(w, r, audit.Change{Member: m.ID}, func(ctx context.Context) error {
		return h.Members.AddMember(ctx, m.ID, m.Raft, m.HTTP)
	})
}

func (h *Handler) removeMember(w http.ResponseWriter, r *request) error {
	wait, cancel := r.longWait(w)
	defer cancel()
	return h.changeMember(w, r, func(ctx context.Context, id string) error {
		err := h.Members.RemoveMember(ctx, id)
		isLeaving := func(n api.ClusterNode) bool { return n.ID == id && n.Leaving }
		if err == nil || !slices.ContainsFunc(h.Cluster().Nodes, isLeaving) {
			return err
		}
		// From here on, the cluster removes the node by itself.
		var nodes []api.ClusterNode
		hasEnded := func() bool {
			nodes = h.Cluster().Nodes
			return !slices.ContainsFunc(nodes, isLeaving)
		}
		if poll.Until(wait, 100*time.Millisecond, hasEnded) != nil {
			return api.NewProblem(api.OutcomeUnknown, "the shards of node %s are still moving away, so keep it running; "+
				"the cluster removes it once they have moved. Repeat the request to wait for that", id)
		}
		if slices.ContainsFunc(nodes, func(n api.ClusterNode) bool { return n.ID == id }) {
			return api.RemovalCanceled(id)
		}
		return nil
	})
}

func (h *Handler) replaceMember(w http.ResponseWriter, r *request) error {
	return h.changeMember(w, r, h.Members.ReplaceMember)
}

// changeMember changes the node in the URL.
func (h *Handler) changeMember(w http.ResponseWriter, r *request, apply func(context.Context, string) error) error {
	id := mux.Vars(r.Request)["id"]
	if err := api.CheckNodeID(id); err != nil {
		return err
	}
	return h.changeCluster(w, r, audit.Change{Member: id}, func(ctx context.Context) error { return apply(ctx, id) })
}

func (h *Handler) finalizeUpgrade(w http.ResponseWriter, r *request) error {
	if err := readOptionalJSON(r, &emptyBody{}); err != nil {
		return err
	}
	return h.changeCluster(w, r, audit.Change{Upgrade: "finalized"}, h.Members.FinalizeUpgrade)
}

func (h *Handler) drainNode(w http.ResponseWriter, r *request) error {
	if err := readOptionalJSON(r, &emptyBody{}); err != nil {
		return err
	}
	return h.changeCluster(w, r, audit.Change{Member: h.Cluster().NodeID}, h.Members.Drain)
}

// changeCluster applies a change, and responds with the new state of the cluster.
func (h *Handler) changeCluster(
	w http.ResponseWriter, r *request, what audit.Change, apply func(context.Context) error,
) error {
	if err := r.beginChange(what); err != nil {
		return err
	}
	if err := apply(r.Context()); err != nil {
		return err
	}
	return h.getCluster(w, r)
}
