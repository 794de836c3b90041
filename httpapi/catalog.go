package httpapi

import (
	"context"
	"net/http"
	"slices"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
)

// Node holds a copy of the catalog: policies with their overrides and history, tokens, settings and
// cluster-wide enforcement.
type Node interface {
	// Catalog returns the current copy.
	Catalog() *catalogfsm.View
	// CatalogCurrent reports whether the copy is up to date.
	CatalogCurrent() bool
	// CatalogTime returns the catalog's cluster time. It can lag slightly, but is never ahead.
	CatalogTime() uint64
	// AuthEnabled reports whether requests need a token.
	AuthEnabled() bool
	// RemovalStarted reports whether this node was removed from the cluster, or is being removed. If so,
	// its copy is no longer updated.
	RemovalStarted() bool
	// ChangeCatalog applies a command, and returns when all reachable nodes have it. With
	// noForward, it fails with [api.NotLeader] unless this node leads the catalog. Errors are
	// problems.
	ChangeCatalog(ctx context.Context, cmd catalogfsm.Command, noForward bool) (catalogfsm.Result, error)
}

// currentCatalog returns the copy of the catalog, or an error if it may be out of date.
func (s *Service) currentCatalog() (*catalogfsm.View, error) {
	switch {
	case s.Node.RemovalStarted():
		return nil, api.NewProblem(api.Draining, "this node was removed from the cluster; use another node")
	case !s.Node.CatalogCurrent():
		return nil, api.NewProblem(api.NoLeader,
			"this node does not have all the policies and tokens yet, because it is starting or has lost contact with the catalog's leader")
	}
	return s.Node.Catalog(), nil
}

// policy looks up a policy. A stale catalog is good enough to find one, but not to say that it doesn't exist.
func (s *Service) policy(name string) (*catalogfsm.Policy, error) {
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
func (s *Service) policyOf(r *request) (*catalogfsm.Policy, error) {
	name, err := policyName(r)
	if err != nil {
		return nil, err
	}
	return s.policy(name)
}

func (s *Service) listPolicies(w http.ResponseWriter, r *request) error {
	view, err := s.currentCatalog()
	if err != nil {
		return err
	}
	list := api.PolicyList{Policies: view.List(), Revision: view.Revision}
	if !r.canSeeAll() {
		list.Policies = slices.DeleteFunc(list.Policies, func(p api.Policy) bool { return !r.canSee(p.Name) })
		return respondOK(w, list) // no ETag: other callers see a different list at the same revision
	}
	return respondIfChanged(w, r, view.Revision, list)
}

func (s *Service) getPolicy(w http.ResponseWriter, r *request) error {
	p, err := s.policyOf(r)
	if err != nil {
		return err
	}
	return respondIfChanged(w, r, p.Doc.Revision, p.Doc)
}

func (s *Service) getRevisions(w http.ResponseWriter, r *request) error {
	p, err := s.policyOf(r)
	if err != nil {
		return err
	}
	return respondIfChanged(w, r, p.Doc.Revision, api.RevisionList{
		Policy: p.Doc.Name, Revision: p.Doc.Revision, Revisions: p.Revisions(),
	})
}

// maxPage is the maximum number of overrides in a response.
const maxPage = 1000

func (s *Service) listOverrides(w http.ResponseWriter, r *request) error {
	p, err := s.policyOf(r)
	if err != nil {
		return err
	}
	q := parseQuery(r)
	after, limit := q.text("after"), q.count("limit", maxPage, maxPage)
	if q.err != nil {
		return q.err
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

// changeCatalog applies a command. The catalog rechecks the caller's token as it applies the command.
func (s *Service) changeCatalog(r *request, cmd catalogfsm.Command) (catalogfsm.Result, error) {
	r.change, cmd.By = changeOf(&cmd), &r.credential
	return s.Node.ChangeCatalog(r.Context(), cmd, r.noForward)
}

// policyName returns the policy name in the URL, or "" if the route has none. It fails if the caller
// must not use the policy.
func policyName(r *request) (string, error) {
	name, ok := mux.Vars(r.Request)["name"]
	if !ok {
		return "", nil
	}
	if err := policy.CheckName(name); err != nil {
		return "", err
	}
	return name, r.checkPolicy(name)
}
