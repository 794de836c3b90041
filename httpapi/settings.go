package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/formats"
	"github.com/rlstore/rlstore/observe/audit"
)

func (h *Handler) getSettings(w http.ResponseWriter, r *request) error {
	view, err := h.freshCatalog(r)
	if err != nil {
		return err
	}
	s := view.Settings
	if !r.HasRole(api.RoleAdmin) {
		s.WebhookURL = api.RedactWebhookURL(s.WebhookURL)
	}
	return respondSettings(w, s)
}

func respondSettings(w http.ResponseWriter, s api.Settings) error {
	s.ReplicationFactor = cmp.Or(s.ReplicationFactor, api.ReplicateToAll)
	s.AutoRepair = cmp.Or(s.AutoRepair, api.AutoRepairOff)
	if s.WebhookURL == api.WebhookOff {
		s.WebhookURL = ""
	}
	return respondOK(w, s)
}

type settingsBody struct {
	BucketMemory      *api.Bytes `json:"bucket_memory"`
	ReplicationFactor any        `json:"replication_factor"` // a string or a number
	WebhookURL        *string    `json:"webhook_url"`
	AutoRepair        *string    `json:"auto_repair"`
}

func (b *settingsBody) parse() (s api.Settings, err error) {
	if b.ReplicationFactor == nil && *b == (settingsBody{}) {
		return s, api.NewProblem(api.InvalidRequest,
			"auto_repair, webhook_url, replication_factor or bucket_memory is required; "+
				"use a size such as 1GiB, a factor of all, 3 or 5, or a URL")
	}
	if b.BucketMemory != nil {
		s.BucketMemory = *b.BucketMemory
		if err := s.Check(); err != nil { // next to a factor, 0 would pass
			return s, err
		}
	}
	if b.ReplicationFactor == "" {
		return s, api.NewProblem(api.InvalidRequest, "replication_factor is empty; use all, 3 or 5")
	} else if b.ReplicationFactor != nil {
		s.ReplicationFactor = fmt.Sprint(b.ReplicationFactor)
	}
	if b.WebhookURL != nil {
		if s.WebhookURL = *b.WebhookURL; s.WebhookURL == "" {
			return s, api.CheckWebhookURL("")
		}
	}
	if b.AutoRepair != nil {
		if s.AutoRepair, err = api.ParseAutoRepair(*b.AutoRepair); err != nil {
			return s, err
		}
	}
	return s, s.Check()
}

func (h *Handler) putSettings(w http.ResponseWriter, r *request) error {
	var req settingsBody
	if err := readJSON(r, &req); err != nil {
		return err
	}
	change, err := req.parse()
	if err != nil {
		return err
	}
	what := audit.Change{
		ReplicationFactor: change.ReplicationFactor, WebhookURL: api.RedactWebhookURL(change.WebhookURL), AutoRepair: change.AutoRepair,
	}
	if change.BucketMemory != 0 {
		what.BucketMemory = change.BucketMemory.String()
	}
	if withoutDefaults(change, formats.First) != change {
		view, err := h.freshCatalog(r)
		if err != nil {
			return err
		}
		change = withoutDefaults(change, view.Format)
	}
	if change == (api.Settings{}) {
		err = r.beginChange(what)
	} else {
		_, err = h.changeCatalog(r, what, catalogfsm.Command{SetSettings: &catalogfsm.SetSettings{Settings: change}})
	}
	if err != nil {
		return err
	}
	known := h.Catalog.CatalogView().Settings
	return respondSettings(w, api.Settings{
		BucketMemory:      cmp.Or(change.BucketMemory, known.BucketMemory),
		ReplicationFactor: cmp.Or(change.ReplicationFactor, known.ReplicationFactor),
		WebhookURL:        cmp.Or(change.WebhookURL, known.WebhookURL),
		AutoRepair:        cmp.Or(change.AutoRepair, known.AutoRepair),
	})
}

// withoutDefaults removes the values that an old format always has, and has no fields for.
func withoutDefaults(s api.Settings, format uint8) api.Settings {
	if s.ReplicationFactor == api.ReplicateToAll && !formats.Splits.In(format) {
		s.ReplicationFactor = ""
	}
	if s.WebhookURL == api.WebhookOff && !formats.Webhooks.In(format) {
		s.WebhookURL = ""
	}
	if s.AutoRepair == api.AutoRepairOff && !formats.AutoRepair.In(format) {
		s.AutoRepair = ""
	}
	return s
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
