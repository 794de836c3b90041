package dashboard

import (
	"encoding/json"
	"net/url"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// changeKey handles a form submitted from a key's page.
func changeKey(req *pageRequest) (any, error) {
	name, key := req.FormValue("policy"), req.FormValue("key")
	anonymous := req.FormValue("anonymous") == "true"
	target := api.KeyRequest{Policy: name, Key: key, Anonymous: anonymous}
	if err := checkFormNumbers(req); err != nil {
		return req.showAgain(err, keyPage)
	}
	var err error
	var replaced []api.Override
	var bill []describe.BillChange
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
		action, bill, err = refundKey(req, target)
	case "void":
		action, err = voidGrant(req, name, key)
	case "credit":
		action, err = addCredits(req, name, key)
	default:
		action, replaced, err = changeOverrides(req, name, key)
	}
	if err != nil {
		return req.showAgain(err, keyPage)
	}
	query := req.filledIn("key", "policy", "hashed")
	if bill != nil {
		text, _ := json.Marshal(bill)
		query.Set("bill", string(text))
	}
	return afterChange("/ui/key", query, action, replaced), nil
}

// changeCustomer handles a form submitted from a customer's page.
func changeCustomer(req *pageRequest) (any, error) {
	name, tag := req.FormValue("policy"), req.FormValue("tag")
	pattern, err := api.TagPattern(tag)
	if err != nil {
		return nil, err
	}
	if err := checkFormNumbers(req); err != nil {
		return req.showAgain(err, customerPage)
	}
	done, replaced, err := changeOverrides(req, name, pattern)
	if err != nil {
		return req.showAgain(err, customerPage)
	}
	return afterChange("/ui/customer", url.Values{"tag": {tag}, "policy": {name}}, done, replaced), nil
}

// changeOverrides applies the forms that keys and customers share. It returns what the next page should report.
func changeOverrides(req *pageRequest, policy, key string) (done string, replaced []api.Override, err error) {
	switch done = req.FormValue("action"); done {
	case "limits", "plan", "access":
		done, replaced, err = saveLayer(req, policy, key)
	case "remove":
		done, err = removeLayer(req, policy, key)
	case "ban":
		done, replaced, err = banKey(req, policy, key)
	case "lift":
		done, err = liftBan(req, policy, key)
	default:
		err = api.NewProblem(api.InvalidRequest, "the form has no action; reload the page")
	}
	return done, replaced, err
}

// afterChange leads to the page that reports a change.
func afterChange(path string, query url.Values, done string, replaced []api.Override) redirect {
	query.Set("done", done)
	for _, o := range replaced { // without the notes, because URLs end up in logs
		text, _ := json.Marshal(api.Override{
			Kind: o.Kind, Plan: o.Plan, Action: o.Action, Limits: o.Limits, ExpiresInMS: o.ExpiresInMS,
		})
		query.Add("replaced", string(text))
	}
	return redirect(path + "?" + query.Encode())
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
