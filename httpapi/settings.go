package httpapi

import (
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

func (s *Service) getSettings(w http.ResponseWriter, _ *request) error {
	view, err := s.Node.FreshCatalog()
	if err != nil {
		return err
	}
	return respondOK(w, view.Settings)
}

func (s *Service) putSettings(w http.ResponseWriter, r *request) error {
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
	if _, err := s.changeCatalog(r, catalogfsm.Command{SetSettings: &catalogfsm.SetSettings{Settings: settings}}); err != nil {
		return err
	}
	return respondOK(w, settings)
}

func (s *Service) getEnforcement(w http.ResponseWriter, _ *request) error {
	view, err := s.Node.FreshCatalog()
	if err != nil {
		return err
	}
	return respondOK(w, view.Enforcement)
}

func setEnforcementCommand(r *request, _ string, note catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	var req struct {
		Enforcement *string `json:"enforcement"`
	}
	if err := readJSON(r, &req); err != nil {
		return cmd, err
	}
	if req.Enforcement == nil {
		return cmd, api.NewProblem(api.InvalidRequest, "enforcement is required; use enforce, shadow or off")
	}
	cmd.SetEnforcement = &catalogfsm.SetEnforcement{Enforcement: *req.Enforcement, Note: note}
	return cmd, nil
}
