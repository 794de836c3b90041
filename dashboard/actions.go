package dashboard

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// changeKey handles a form submitted from a key's page.
func changeKey(req *pageRequest) (any, error) {
	name, key := req.FormValue("policy"), req.FormValue("key")
	anonymous := req.FormValue("anonymous") == "true"
	target := api.KeyRequest{Policy: name, Key: key, Anonymous: anonymous}
	var err error
	action := req.FormValue("action")
	switch action {
	case "reset":
		if req.FormValue("confirmed") != "true" {
			return confirmReset(req, target)
		}
		_, err = req.send(http.MethodPost, "/v1/reset", api.ResetRequest{KeyRequest: target, KeepUsage: true})
	case "unblock":
		_, err = req.send(http.MethodPost, "/v1/unblock", target)
	case "refund":
		refund := api.RefundRequest{
			Policy: name, Key: key, Anonymous: anonymous,
			Cost: new(req.formInt("cost")), RequestID: req.FormValue("request_id"),
		}
		_, err = req.send(http.MethodPost, "/v1/refund", refund)
	case "void":
		_, err = req.send(http.MethodPost, "/v1/credits/void", api.VoidRequest{Policy: name, Key: key, ID: req.FormValue("id")})
	case "credit":
		action, err = addCredits(req, name, key)
	case "override", "plan":
		err = saveOverride(req, name, key)
	default:
		err = api.NewProblem(api.InvalidRequest, "the form has no action; reload the page")
	}
	if err != nil {
		req.Problem = api.AsProblem(err)
		return keyPage(req)
	}
	return redirect("/ui/key?" + url.Values{"key": {key}, "policy": {name}, "done": {action}}.Encode()), nil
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

// saveOverride gives a key the plan, the action or the limits in its form.
func saveOverride(req *pageRequest, policy, key string) error {
	if strings.Contains(policy, "?") { // send would treat the rest as a query
		return api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", policy)
	}
	if _, pattern := api.CutPattern(key); pattern {
		return api.NewProblem(api.InvalidRequest,
			"an override for a key that ends in * would apply to other keys, too; use 'rlstore policy override set'")
	}
	o := api.Override{Key: key, Action: req.FormValue("override_action"), Reason: req.FormValue("reason")}
	if expires := req.FormValue("expires"); expires != "" {
		day, err := time.Parse(time.DateOnly, expires)
		o.TTL = api.Duration(time.Until(day.AddDate(0, 0, 1)).Round(time.Second))
		if err != nil || o.TTL <= 0 {
			return api.NewProblem(api.InvalidRequest, "the last day of the override must be today or later")
		}
	}
	var err error
	if req.FormValue("action") == "plan" {
		o.Plan, o.StartsOn = req.FormValue("plan"), req.formInt("starts_on")
	} else if o.Action == "" {
		o.Limits, err = formLimits(req)
	}
	if err == nil {
		_, err = req.send(http.MethodPut, "/v1/policies/"+policy+"/overrides", o)
	}
	return err
}

// formLimits returns the limits shown in the override form, with the numbers the visitor entered.
func formLimits(req *pageRequest) (limits []api.Limit, err error) {
	if err := json.Unmarshal([]byte(req.FormValue("limits")), &limits); err != nil {
		return nil, api.NewProblem(api.InvalidRequest, "the form has no limits; reload the page")
	}
	for i := range limits {
		l := &limits[i]
		l.Rate = req.formInt("rate." + l.Name)
		l.Burst = req.formInt("burst." + l.Name)
		l.StartsOn = req.formInt("starts_on." + l.Name)
		l.Max = req.formInt("max." + l.Name)
	}
	return limits, nil
}
