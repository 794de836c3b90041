package httpapi

import (
	"cmp"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
)

// commandReader reads a change from a request. name is the policy in the URL, if any.
type commandReader func(r *request, name string, note catalogfsm.Note) (catalogfsm.Command, error)

// edit serves a change to the catalog.
func edit(readCommand commandReader) handler {
	return func(s *Service, w http.ResponseWriter, r *request) error {
		name, err := policyName(r)
		if err != nil {
			return err
		}
		conditions, err := readConditions(r)
		if err != nil {
			return err
		}
		note, err := s.readNote(r)
		if err != nil {
			return err
		}
		cmd, err := readCommand(r, name, note)
		if err != nil {
			return err
		}
		if p := cmd.PutPolicy; p != nil {
			if p.Policy.ZoneRules, err = policy.ZoneRules(p.Policy.TimeZone, s.Now()); err != nil {
				return err
			}
		}
		res, err := s.changeIfMatch(r, cmd, conditions)
		if err != nil {
			return err
		}
		s.respondEdit(w, &cmd, &res, name)
		return nil
	}
}

// changeIfMatch tries a command with each condition in turn, until one of them holds.
func (s *Service) changeIfMatch(r *request, cmd catalogfsm.Command, conditions []condition) (res catalogfsm.Result, err error) {
	for _, cond := range conditions {
		if err := cond.addTo(&cmd); err != nil {
			return res, err
		}
		res, err = s.changeCatalog(r, cmd)
		if err == nil || api.AsProblem(err).Code != api.RevisionConflict {
			break
		}
	}
	return res, err
}

// respondEdit answers with the new state, or with 204 after a deletion.
func (s *Service) respondEdit(w http.ResponseWriter, cmd *catalogfsm.Command, res *catalogfsm.Result, name string) {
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

func putPolicyCommand(r *request, name string, note catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	body, err := readDocument(r)
	if err != nil {
		return cmd, err
	}
	doc, errs := policy.Parse(body, name)
	if len(errs) > 0 {
		return cmd, policy.Problem(errs)
	}
	cmd.PutPolicy = &catalogfsm.PutPolicy{Policy: doc, Note: note}
	return cmd, r.CheckPolicy(doc.Name) // the URL may have no name
}

// revertCommand restores the document of an earlier revision. Reading it from this node's copy is fine,
// because the document of a revision never changes.
func revertCommand(r *request, name string, note catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	var req api.RevertRequest
	if err := readJSON(r, &req); err != nil {
		return cmd, err
	}
	if req.Revision == 0 {
		return cmd, api.NewProblem(api.InvalidRequest, "revision is required, and must be 1 or more")
	}
	p, err := r.service.policy(name)
	if err != nil {
		return cmd, err
	}
	doc := p.At(req.Revision)
	if doc == nil {
		return cmd, api.NewProblem(api.NotFound, "policy %s has no revision %d in its history", name, req.Revision)
	}
	cmd.PutPolicy = &catalogfsm.PutPolicy{Policy: *doc, Note: note, RevertedTo: doc.Revision}
	return cmd, nil
}

func deletePolicyCommand(_ *request, name string, _ catalogfsm.Note) (catalogfsm.Command, error) {
	return catalogfsm.Command{DeletePolicy: &catalogfsm.DeletePolicy{Name: name}}, nil
}

func putOverrideCommand(r *request, name string, note catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	body, err := readDocument(r)
	if err != nil {
		return cmd, err
	}
	o, errs := policy.ParseOverride(body)
	if len(errs) > 0 {
		return cmd, policy.Problem(errs)
	}
	cmd.PutOverride = &catalogfsm.PutOverride{Policy: name, Override: o, Note: note}
	return cmd, nil
}

func deleteOverrideCommand(r *request, name string, note catalogfsm.Note) (cmd catalogfsm.Command, err error) {
	q := parseQuery(r)
	key := q.text("key")
	if key == "" {
		q.failf("key is required: the override to delete, as in ?key=vip:*")
	}
	cmd.DeleteOverride = &catalogfsm.DeleteOverride{Policy: name, Key: key, Note: note}
	return cmd, cmp.Or(q.err, api.CheckKey(key))
}

// readNote reads the author and the reason for a change.
func (s *Service) readNote(r *request) (n catalogfsm.Note, err error) {
	n.Author, n.At = r.Header.Get(api.HeaderAuthor), s.Now().UTC().Format(time.RFC3339)
	if t := r.Token; t != nil {
		n.Author = t.Name
	}
	q := parseQuery(r)
	n.Reason = q.text("reason")
	return n, cmp.Or(api.CheckNote(api.HeaderAuthor, n.Author), q.err, api.CheckNote("reason", n.Reason))
}
