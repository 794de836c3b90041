package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/policy"
)

// Node has a copy of the catalog: policies with their overrides and history, and cluster-wide
// enforcement.
type Node interface {
	// Catalog returns the current copy.
	Catalog() *catalogfsm.View
	// CatalogCurrent reports whether the copy is up to date.
	CatalogCurrent() bool
	// CatalogTime returns the catalog's cluster time. It can lag slightly, but is never ahead.
	CatalogTime() uint64
	// AuthEnabled reports whether requests need a token.
	AuthEnabled() bool
	// RemovalStarted reports whether this node was removed from the cluster, or is being removed. Its copy
	// no longer gets changes then.
	RemovalStarted() bool
	// ChangeCatalog applies a command, and returns when all reachable nodes have it. With
	// noForward, it fails with [api.NotLeader] unless this node leads the catalog. Errors are
	// problems.
	ChangeCatalog(ctx context.Context, cmd catalogfsm.Command, noForward bool) (catalogfsm.Result, error)
}

// currentCatalog returns the copy of the catalog, or an error if it may be out of date.
func (s *service) currentCatalog() (*catalogfsm.View, error) {
	switch {
	case s.Node.RemovalStarted():
		return nil, api.NewProblem(api.Draining, "this node was removed from the cluster; use another node")
	case !s.Node.CatalogCurrent():
		return nil, api.NewProblem(api.NoLeader, "this node does not know all policies and tokens yet, because it is starting or has lost contact with the catalog's leader")
	}
	return s.Node.Catalog(), nil
}

// policy returns a policy. If the copy is out of date, it returns the policies that it has.
func (s *service) policy(name string) (*catalogfsm.Policy, error) {
	_, err := s.currentCatalog() // check this first: the copy may catch up during the lookup
	if p, ok := s.Node.Catalog().Policies[name]; ok && !s.Node.RemovalStarted() {
		return p, nil
	}
	if err != nil {
		return nil, err
	}
	return nil, api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", name)
}

// policyOf returns the policy in the URL.
func (s *service) policyOf(r *http.Request) (*catalogfsm.Policy, error) {
	name, err := policyName(r)
	if err != nil {
		return nil, err
	}
	return s.policy(name)
}

func (s *service) listPolicies(w http.ResponseWriter, r *http.Request) error {
	view, err := s.currentCatalog()
	if err != nil {
		return err
	}
	list := api.PolicyList{Policies: view.List(), Revision: view.Revision}
	if by := callerOf(r.Context()); !by.seesAll() {
		list.Policies = slices.DeleteFunc(list.Policies, func(p api.Policy) bool { return !by.sees(p.Name) })
		respond(w, http.StatusOK, api.MediaJSON, list) // without an ETag, because other callers have another list of the same revision
		return nil
	}
	respondIfChanged(w, r, view.Revision, list)
	return nil
}

func (s *service) getPolicy(w http.ResponseWriter, r *http.Request) error {
	p, err := s.policyOf(r)
	if err != nil {
		return err
	}
	respondIfChanged(w, r, p.Doc.Revision, p.Doc)
	return nil
}

func (s *service) getRevisions(w http.ResponseWriter, r *http.Request) error {
	p, err := s.policyOf(r)
	if err != nil {
		return err
	}
	respondIfChanged(w, r, p.Doc.Revision, api.RevisionList{Policy: p.Doc.Name, Revision: p.Doc.Revision, Revisions: p.Revisions()})
	return nil
}

// maxPage is the maximum number of overrides in a response.
const maxPage = 1000

func (s *service) listOverrides(w http.ResponseWriter, r *http.Request) error {
	p, err := s.policyOf(r)
	if err != nil {
		return err
	}
	after, err := parameter(r, "after")
	if err != nil {
		return err
	}
	limit, err := countParameter(r, "limit", maxPage, maxPage)
	if err != nil {
		return err
	}
	list := api.OverrideList{Policy: p.Doc.Name, Revision: p.Doc.Revision}
	list.Overrides, list.Total = p.Overrides(after, limit+1, s.Node.CatalogTime())
	if len(list.Overrides) > limit {
		list.Overrides = list.Overrides[:limit]
		list.After = list.Overrides[limit-1].Key
	}
	w.Header()["ETag"] = []string{etag(p.Doc.Revision)}
	return respondOK(w, list)
}

func (s *service) getEnforcement(w http.ResponseWriter, _ *http.Request) error {
	view, err := s.currentCatalog()
	if err != nil {
		return err
	}
	return respondOK(w, view.Enforcement)
}

// commandReader reads a change from a request. name is the policy in the URL, if any.
type commandReader func(r *http.Request, name string, by catalogfsm.Note) (catalogfsm.Command, error)

// edit serves a change to the catalog.
func (s *service) edit(command commandReader) serveFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		name, err := policyName(r)
		if err != nil {
			return err
		}
		conditions, err := readConditions(r)
		if err != nil {
			return err
		}
		by, err := s.note(r)
		if err != nil {
			return err
		}
		cmd, err := command(r, name, by)
		if err != nil {
			return err
		}
		if p := cmd.PutPolicy; p != nil {
			if p.Policy.ZoneRules, err = policy.ZoneRules(p.Policy.TimeZone, s.Now()); err != nil {
				return err
			}
		}
		var res catalogfsm.Result
		for _, cond := range conditions { // one of them must be true
			if err := cond.guard(&cmd); err != nil {
				return err
			}
			res, err = s.changeCatalog(r, cmd)
			if err == nil || api.AsProblem(err).Code != api.RevisionConflict {
				break
			}
		}
		if err != nil {
			return err
		}
		s.respondEdit(w, &cmd, &res, name)
		return nil
	}
}

// respondEdit answers with the new state, or with 204 after a deletion.
func (s *service) respondEdit(w http.ResponseWriter, cmd *catalogfsm.Command, res *catalogfsm.Result, name string) {
	var stored any
	revision := res.PolicyRevision
	switch {
	case cmd.PutPolicy != nil:
		stored, revision = res.Policy, res.Policy.Revision
	case cmd.PutOverride != nil:
		stored = res.Override
	case cmd.SetEnforcement != nil:
		stored = s.Node.Catalog().Enforcement
	}
	if revision > 0 {
		w.Header()["ETag"] = []string{etag(revision)}
	}
	status := http.StatusOK
	if res.Created {
		status = http.StatusCreated
		if name == "" {
			w.Header().Set("Location", "/v1/policies/"+res.Policy.Name) // names need no escaping
		}
	}
	if stored == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	respond(w, status, api.MediaJSON, stored)
}

func putPolicy(r *http.Request, name string, by catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	body, err := readDocument(r)
	if err != nil {
		return cmd, err
	}
	doc, wrong := policy.Parse(body, name)
	if len(wrong) > 0 {
		return cmd, policy.Problem(wrong)
	}
	cmd.PutPolicy = &catalogfsm.PutPolicy{Policy: doc, Note: by}
	return cmd, checkPolicy(r, doc.Name) // the URL may have no name
}

// revert restores the document of an earlier revision. Reading it from this node's copy is fine,
// because the document of a revision never changes.
func (s *service) revert(r *http.Request, name string, by catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	var req struct {
		Revision *int64 `json:"revision"`
	}
	if err := readJSON(r, &req); err != nil {
		return cmd, err
	}
	switch {
	case req.Revision == nil:
		return cmd, api.NewProblem(api.InvalidRequest, "revision is required")
	case *req.Revision < 1:
		return cmd, api.NewProblem(api.InvalidRequest, "revision is %d; it must be 1 or more", *req.Revision)
	}
	p, err := s.policy(name)
	if err != nil {
		return cmd, err
	}
	doc := p.At(uint64(*req.Revision))
	if doc == nil {
		return cmd, api.NewProblem(api.NotFound, "policy %s has no revision %d in its history", name, *req.Revision)
	}
	cmd.PutPolicy = &catalogfsm.PutPolicy{Policy: *doc, Note: by, RevertedTo: doc.Revision}
	return cmd, nil
}

func deletePolicy(_ *http.Request, name string, _ catalogfsm.Note) (catalogfsm.Command, error) {
	return catalogfsm.Command{DeletePolicy: &catalogfsm.DeletePolicy{Name: name}}, nil
}

func putOverride(r *http.Request, name string, by catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	body, err := readDocument(r)
	if err != nil {
		return cmd, err
	}
	o, wrong := policy.ParseOverride(body)
	if len(wrong) > 0 {
		return cmd, policy.Problem(wrong)
	}
	cmd.PutOverride = &catalogfsm.PutOverride{Policy: name, Override: o, Note: by}
	return cmd, nil
}

func deleteOverride(r *http.Request, name string, by catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	key, err := parameter(r, "key")
	if err != nil {
		return cmd, err
	}
	if key == "" {
		return cmd, api.NewProblem(api.InvalidRequest, "key is required: the override to delete, as in ?key=vip:*")
	}
	cmd.DeleteOverride = &catalogfsm.DeleteOverride{Policy: name, Key: key, Note: by}
	return cmd, api.CheckKey(key)
}

func setEnforcement(r *http.Request, _ string, by catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	var req struct {
		Enforcement *string `json:"enforcement"`
	}
	if err := readJSON(r, &req); err != nil {
		return cmd, err
	}
	if req.Enforcement == nil {
		return cmd, api.NewProblem(api.InvalidRequest, "enforcement is required; use enforce, shadow or off")
	}
	cmd.SetEnforcement = &catalogfsm.SetEnforcement{Enforcement: *req.Enforcement, Note: by}
	return cmd, nil
}

// readDocument reads a JSON or YAML body.
func readDocument(r *http.Request) ([]byte, error) {
	if _, err := mediaType(r, api.MediaJSON, api.MediaYAML, "text/yaml", "application/x-yaml"); err != nil {
		return nil, err
	}
	return readBody(r)
}

// note reads who makes a change, and why.
func (s *service) note(r *http.Request) (n catalogfsm.Note, err error) {
	n.Author, n.At = r.Header.Get(api.HeaderAuthor), s.Now().UTC().Format(time.RFC3339)
	if t := callerOf(r.Context()).token; t != nil {
		n.Author = t.Name
	}
	if err := api.CheckNote(api.HeaderAuthor, n.Author); err != nil {
		return n, err
	}
	if n.Reason, err = parameter(r, "reason"); err != nil {
		return n, err
	}
	return n, api.CheckNote("reason", n.Reason)
}

// parameter returns a query parameter, or "" if it is not set.
func parameter(r *http.Request, name string) (string, error) {
	if r.URL.RawQuery == "" {
		return "", nil
	}
	v := r.URL.Query()[name]
	if len(v) > 1 {
		return "", api.NewProblem(api.InvalidRequest, "query parameter %s is set %d times; set it once", name, len(v))
	}
	return append(v, "")[0], nil
}

// countParameter returns a query parameter, which must be 1 to most, or missing if it is not set.
func countParameter(r *http.Request, name string, missing, most int) (int, error) {
	text, err := parameter(r, name)
	if text == "" || err != nil {
		return missing, err
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		return 0, api.NewProblem(api.InvalidRequest, "query parameter %s must be 1 to %d, not %.40q", name, most, text)
	}
	return n, nil
}

// checkPolicy returns an error if the caller must not use a policy.
func checkPolicy(r *http.Request, name string) error {
	if denied := callerOf(r.Context()).checkPolicy(name); denied != nil {
		return denied
	}
	return nil
}

// policyName returns the policy name in the URL, or "" if the route has none. It fails if the caller
// must not use the policy.
func policyName(r *http.Request) (string, error) {
	name, ok := mux.Vars(r)["name"]
	if !ok {
		return "", nil
	}
	if err := policy.CheckName(name); err != nil {
		return "", err
	}
	return name, checkPolicy(r, name)
}
