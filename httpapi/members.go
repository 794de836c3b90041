package httpapi

import (
	"context"
	"net/http"
	"strconv"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
)

type transferBody struct {
	To *string `json:"to"`
}

func (s *Service) transferLeader(w http.ResponseWriter, r *request) error {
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
	if err := r.beginChange(change{Member: to, Shard: new(shard)}); err != nil {
		return err
	}
	if err := s.checkForwarding(r, uint32(shard)); err != nil {
		return err
	}
	leader, err := s.Members.Transfer(r.Context(), uint32(shard), to)
	if err != nil {
		return err
	}
	return respondOK(w, api.TransferResponse{Shard: uint32(shard), Leader: leader})
}

func (s *Service) addMember(w http.ResponseWriter, r *request) error {
	var m api.MemberRequest
	if err := readJSON(r, &m); err != nil {
		return err
	}
	if err := m.Check(); err != nil {
		return err
	}
	return s.changeCluster(w, r, change{Member: m.ID}, func(ctx context.Context) error {
		return s.Members.AddMember(ctx, m.ID, m.Raft, m.HTTP)
	})
}

func (s *Service) removeMember(w http.ResponseWriter, r *request) error {
	return s.changeMember(w, r, s.Members.RemoveMember)
}

func (s *Service) replaceMember(w http.ResponseWriter, r *request) error {
	return s.changeMember(w, r, s.Members.ReplaceMember)
}

// changeMember changes the node in the URL.
func (s *Service) changeMember(w http.ResponseWriter, r *request, apply func(context.Context, string) error) error {
	id := mux.Vars(r.Request)["id"]
	if err := api.CheckNodeID(id); err != nil {
		return err
	}
	return s.changeCluster(w, r, change{Member: id}, func(ctx context.Context) error { return apply(ctx, id) })
}

func (s *Service) finalizeUpgrade(w http.ResponseWriter, r *request) error {
	if err := readOptionalJSON(r, &emptyBody{}); err != nil {
		return err
	}
	return s.changeCluster(w, r, change{Upgrade: "finalized"}, s.Members.FinalizeUpgrade)
}

func (s *Service) drainNode(w http.ResponseWriter, r *request) error {
	if err := readOptionalJSON(r, &emptyBody{}); err != nil {
		return err
	}
	return s.changeCluster(w, r, change{Member: s.Cluster().NodeID}, s.Members.Drain)
}

// changeCluster applies a change, and responds with the new state of the cluster.
func (s *Service) changeCluster(
	w http.ResponseWriter, r *request, what change, apply func(context.Context) error,
) error {
	if err := r.beginChange(what); err != nil {
		return err
	}
	if err := apply(r.Context()); err != nil {
		return err
	}
	return s.cluster(w, r)
}
