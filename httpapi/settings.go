package httpapi

import (
	"cmp"
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/observe/audit"
)

func (h *Handler) getSettings(w http.ResponseWriter, r *request) error {
	view, err := h.freshCatalog(r)
	if err != nil {
		return err
	}
	return respondOK(w, view.Settings)
}

func (h *Handler) putSettings(w http.ResponseWriter, r *request) error {
	var req struct {
		BucketMemory *api.Bytes `json:"bucket_memory"`
	}
	if err := readJSON(r, &req); err != nil {
		return err
	}
	if req.BucketMemory == nil {
		return api.NewProblem(api.InvalidRequest, "bucket_memory is required; use a size such as 1GiB")
	}
	settings := api.Settings{BucketMemory: *req.BucketMemory}
	cmd := catalogfsm.Command{SetSettings: &catalogfsm.SetSettings{Settings: settings}}
	if _, err := h.changeCatalog(r, audit.Change{BucketMemory: settings.BucketMemory.String()}, cmd); err != nil {
		return err
	}
	return respondOK(w, settings)
}

func (h *Handler) getEnforcement(w http.ResponseWriter, r *request) error {
	view, err := h.freshCatalog(r)
	if err != nil {
		return err
	}
	return respondOK(w, view.Enforcement)
}

func (h *Handler) putEnforcement(w http.ResponseWriter, r *request) error {
	if r.Header["If-Match"] != nil || r.Header["If-None-Match"] != nil {
		return api.NewProblem(api.InvalidRequest,
			"If-Match and If-None-Match only work for policies; remove the header")
	}
	var req struct {
		Enforcement *string `json:"enforcement"`
	}
	note, err := h.readNote(r)
	if err := cmp.Or(err, readJSON(r, &req)); err != nil {
		return err
	}
	if req.Enforcement == nil {
		return api.NewProblem(api.InvalidRequest, "enforcement is required; use enforce, shadow or off")
	}
	cmd := catalogfsm.Command{SetEnforcement: &catalogfsm.SetEnforcement{Enforcement: *req.Enforcement, Note: note}}
	if _, err := h.changeCatalog(r, audit.Change{Enforcement: *req.Enforcement, Reason: note.Reason}, cmd); err != nil {
		return err
	}
	return respondOK(w, h.Catalog.CatalogView().Enforcement)
}
