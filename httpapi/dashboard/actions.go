package dashboard

import (
	"encoding/json"
	"net/url"

	"github.com/rlstore/rlstore/api"
)

// changeKey handles a form submitted from a key's page.
func changeKey(req *pageRequest) (any, error) {
	name, key := req.FormValue("policy"), req.FormValue("key")
	anonymous := req.FormValue("anonymous") == "true"
	target := api.KeyRequest{Policy: name, Key: key, Anonymous: anonymous}
	var err error
	var replaced []api.Override
	action := req.FormValue("action")
	switch action {
	case "reset", "refill":
		if req.FormValue("confirmed") != "true" {
			return confirmReset(req, target)
		}
		action, err = resetKey(req, target, action)
	case "unblock", "resume":
		action, err = unblockKey(req, target, action)
	case "refund":
		action, err = refundKey(req, target)
	case "void":
		action, err = voidGrant(req, name, key)
	case "credit":
		action, err = addCredits(req, name, key)
	case "override", "plan":
		replaced, err = saveOverride(req, name, key)
	case "ban":
		action, replaced, err = banKey(req, name, key)
	case "lift":
		action, err = liftBan(req, name, key)
	default:
		err = api.NewProblem(api.InvalidRequest, "the form has no action; reload the page")
	}
	if err != nil {
		req.Problem = api.AsProblem(err)
		return keyPage(req)
	}
	query := url.Values{"key": {key}, "policy": {name}, "done": {action}}
	for _, o := range replaced { // without the notes, because URLs end up in logs
		text, _ := json.Marshal(api.Override{Plan: o.Plan, Action: o.Action, Limits: o.Limits, ExpiresInMS: o.ExpiresInMS})
		query.Add("replaced", string(text))
	}
	return redirect("/ui/key?" + query.Encode()), nil
}

// Replaced returns what the form that has led to this page has replaced.
func (req *pageRequest) Replaced() (list []api.Override) {
	for _, text := range req.URL.Query()["replaced"] {
		var o api.Override
		if json.Unmarshal([]byte(text), &o) == nil {
			list = append(list, o)
		}
	}
	return list
}

// confirmReset shows what a reset would do, and changes nothing.
func confirmReset(req *pageRequest, target api.KeyRequest) (any, error) {
	if !req.CanWrite() {
		return nil, api.NewProblem(api.Forbidden, "a reset needs an access token with the write role")
	}
	p, err := req.policy(target.Policy)
	if err != nil {
		return nil, err
	}
	b := newBucket(&p, target.Anonymous && p.Anonymous != nil)
	if b.explain(req, target.Key); b.Problem != nil {
		return nil, b.Problem
	}
	b.loadHistory(req, target.Key)
	req.Page = "reset"
	return b, nil
}
