package httpapi

import (
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/observe/audit"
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
