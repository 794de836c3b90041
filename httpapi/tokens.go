package httpapi

import (
	"net/http"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/observe/audit"
)

func (h *Handler) listTokens(w http.ResponseWriter, r *request) error {
	view, err := h.freshCatalog(r)
	if err != nil {
		return err
	}
	return respondOK(w, api.TokenList{Tokens: view.Tokens(h.Catalog.CatalogTime())})
}

type tokenBody struct {
	Name       *string       `json:"name"`
	Role       *api.Role     `json:"role"`
	Namespaces []string      `json:"namespaces"`
	TTL        *api.Duration `json:"ttl"`
}

// createToken sends the new token's secret in its response. Only the hash is stored.
func (h *Handler) createToken(w http.ResponseWriter, r *request) error {
	var req tokenBody
	if err := readJSON(r, &req); err != nil {
		return err
	}
	switch {
	case req.Name == nil:
		return api.NewProblem(api.InvalidRequest, "name is required")
	case req.Role == nil:
		return api.NewProblem(api.InvalidRequest, "role is required; use %s", describe.Or(api.Roles))
	case req.TTL != nil && *req.TTL <= 0:
		return api.NewProblem(api.InvalidRequest, "ttl is %s; it must be above 0", *req.TTL)
	}
	secret := access.NewSecret()
	hash := access.Hash(secret)
	cmd := catalogfsm.PutToken{Token: catalogfsm.Token{Hash: hash[:], Token: api.Token{
		Name: *req.Name, Role: *req.Role, Namespaces: req.Namespaces, CreatedAt: h.Now().UTC().Format(time.RFC3339),
	}}}
	cmd.TTL = valueOr(req.TTL, 0)
	res, err := h.changeCatalog(r, audit.Change{Token: *req.Name}, catalogfsm.Command{PutToken: &cmd})
	if err != nil {
		return err
	}
	respond(w, http.StatusCreated, api.MediaJSON, api.CreatedToken{Token: *res.Token, Secret: secret})
	return nil
}

func (h *Handler) revokeToken(w http.ResponseWriter, r *request) error {
	name := mux.Vars(r.Request)["name"]
	if err := api.CheckTokenName(name); err != nil {
		return err
	}
	cmd := catalogfsm.Command{RevokeToken: &catalogfsm.RevokeToken{Name: name}}
	if _, err := h.changeCatalog(r, audit.Change{Token: name}, cmd); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (h *Handler) getAuth(w http.ResponseWriter, r *request) error {
	status := h.Guard.Status()
	if r.HasRole(admin) {
		status.Expiring = h.Guard.Expiring()
	}
	return respondOK(w, status)
}

func (h *Handler) putAuth(w http.ResponseWriter, r *request) error {
	var req struct {
		Enabled *bool `json:"enabled"`
	}
	if err := readJSON(r, &req); err != nil {
		return err
	}
	// Require an admin token even while auth is off, so that nobody locks themselves out.
	if r.Token == nil {
		return api.NewProblem(api.Unauthorized, "this needs a valid access token with the admin role; "+
			`create one with "rlstore token create NAME --role admin", and send it`)
	}
	if denied := access.CheckRole(r.Token, r.route.Role, r.route.Scope); denied != nil {
		return denied
	}
	if req.Enabled == nil {
		return api.NewProblem(api.InvalidRequest, "enabled is required; use true or false")
	}
	what := audit.Change{Auth: "disabled"}
	if *req.Enabled {
		what.Auth = "enabled"
	}
	cmd := catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: *req.Enabled}}
	if _, err := h.changeCatalog(r, what, cmd); err != nil {
		return err
	}
	return h.getAuth(w, r)
}
