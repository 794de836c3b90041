package httpapi

import (
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/formats"
	"github.com/rlstore/rlstore/observe/audit"
	"github.com/rlstore/rlstore/raftnode/member"
)

func (h *Handler) cancelWork(w http.ResponseWriter, r *request) error {
	var req api.CancelRequest
	if err := readJSON(r, &req); err != nil {
		return err
	}
	if err := req.Check(); err != nil {
		return err
	}
	view, err := h.freshCatalog(r)
	if err != nil {
		return err
	}
	if req.Work == api.WorkRemoval {
		return h.cancelRemovals(w, r, view)
	}
	cancel := &catalogfsm.Cancel{Splits: req.Work == api.WorkSplit}
	if req.Work == api.WorkRestore {
		cancel.Restore = view.PendingRestoreID()
	}
	res, err := h.changeCatalog(r, audit.Change{Work: req.Work}, catalogfsm.Command{Cancel: cancel})
	if err != nil {
		return err
	}
	return respondOK(w, api.CancelResponse{Canceled: !res.Unchanged, PendingSplits: len(h.Catalog.CatalogView().Splits)})
}

// cancelRemovals keeps the nodes that are leaving, unless the catalog has already recorded their removal.
func (h *Handler) cancelRemovals(w http.ResponseWriter, r *request, view *catalogfsm.View) error {
	if !formats.Cancels.In(view.Format) { // an older leader might remove a node all the same
		return api.NewProblem(api.Conflict, "canceling a removal needs %s", formats.TooOld(formats.Cancels.Since(), view.Format))
	}
	var res api.CancelResponse
	for slices.ContainsFunc(view.Placement.Leaving, func(id string) bool { return !view.IsRemoved(id) }) {
		before, next := view.Placement, view.Placement
		next.Leaving = slices.DeleteFunc(slices.Clone(next.Leaving), func(id string) bool { return !view.IsRemoved(id) })
		cmd := catalogfsm.Command{SetPlacement: &catalogfsm.SetPlacement{Placement: next}}
		_, err := h.changeCatalog(r, audit.Change{Work: api.WorkRemoval}, cmd)
		view = h.Catalog.CatalogView()
		if err != nil && api.AsProblem(err).Code == api.Conflict && view.Placement.Version != before.Version {
			continue // the cluster has just planned other moves
		}
		if err != nil {
			return err
		}
		for _, id := range before.Leaving {
			if !view.IsRemoved(id) {
				res.Staying = append(res.Staying, member.ID(id).Name())
			}
		}
		break
	}
	res.Canceled, res.PendingSplits = res.Staying != nil, len(view.Splits)
	return respondOK(w, res)
}
