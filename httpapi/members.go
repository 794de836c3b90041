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
	if err := s.beginChange(r, change{Member: to, Shard: new(shard)}); err != nil {
		return err
	}
	leader, err := s.Members.Transfer(r.Context(), uint32(shard), to, r.noForward)
	if err != nil {
		return err
	}
	return respondOK(w, api.TransferResponse{Shard: uint32(shard), Leader: leader})
}

type memberBody struct {
	ID   *string `json:"id"`
	Raft string  `json:"raft"`
	HTTP string  `json:"http"`
}

func (s *Service) addMember(w http.ResponseWriter, r *request) error {
	var req memberBody
	if err := readJSON(r, &req); err != nil {
		return err
	}
	if req.ID == nil {
		return api.NewProblem(api.InvalidRequest, "id is required")
	}
	m := api.MemberRequest{ID: *req.ID, Raft: req.Raft, HTTP: req.HTTP}
	if err := m.Check(); err != nil {
		return err
	}
	if err := s.beginChange(r, change{Member: m.ID}); err != nil {
		return err
	}
	if err := s.Members.AddMember(r.Context(), m.ID, m.Raft, m.HTTP); err != nil {
		return err
	}
	return s.cluster(w, r)
}

func (s *Service) removeMember(w http.ResponseWriter, r *request) error {
	return s.changeMember(w, r, s.Members.RemoveMember)
}

func (s *Service) replaceMember(w http.ResponseWriter, r *request) error {
	return s.changeMember(w, r, s.Members.ReplaceMember)
}

func (s *Service) changeMember(w http.ResponseWriter, r *request, apply func(ctx context.Context, id string) error) error {
	id := mux.Vars(r.Request)["id"]
	if err := api.CheckNodeID(id); err != nil {
		return err
	}
	if err := s.beginChange(r, change{Member: id}); err != nil {
		return err
	}
	if err := apply(r.Context(), id); err != nil {
		return err
	}
	return s.cluster(w, r)
}

func (s *Service) finalizeUpgrade(w http.ResponseWriter, r *request) error {
	return s.changeCluster(w, r, change{Upgrade: "finalized"}, s.Members.FinalizeUpgrade)
}

func (s *Service) drainNode(w http.ResponseWriter, r *request) error {
	return s.changeCluster(w, r, change{Member: s.Cluster().NodeID}, s.Members.Drain)
}

// changeCluster serves a change without parameters.
func (s *Service) changeCluster(w http.ResponseWriter, r *request, what change, apply func(context.Context) error) error {
	if err := readOptionalJSON(r, &emptyBody{}); err != nil {
		return err
	}
	if err := s.beginChange(r, what); err != nil {
		return err
	}
	if err := apply(r.Context()); err != nil {
		return err
	}
	return s.cluster(w, r)
}
