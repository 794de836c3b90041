package dashboard

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// removalOf returns the removal of a key's layers with a kind or an action.
func removalOf(key, name string) api.OverrideID {
	if slices.Contains(policy.Actions, name) {
		return api.OverrideID{Key: key, Action: name}
	}
	return api.OverrideID{Key: key, Kind: name}
}

// removedBy returns the layers of a stack that a removal names.
func removedBy(stack *api.Override, id api.OverrideID) []*api.Override {
	return slices.DeleteFunc(overrides.Of(stack), func(o *api.Override) bool { return !overrides.IsRemovedBy(o, id) })
}

// removeLayer removes the kind or action that the form names. It does nothing if the key's layers have changed since
// the page was loaded, so that a stale page can't cancel a newer plan.
func removeLayer(req *pageRequest, policy, key string) (done string, err error) {
	p, err := req.policy(policy) // first, so that its revision isn't newer than the layer
	if err != nil {
		return "", err
	}
	x, err := explainKey(req, policy, key)
	if err != nil {
		return "", err
	}
	top := x.Override
	id := removalOf(key, req.FormValue("layer"))
	if top == nil || top.Key != key || len(removedBy(top, id)) == 0 {
		return "removed-before", nil
	}
	if fmt.Sprint(top.Revision) != req.FormValue("revision") {
		return "not-removed", nil
	}
	if id.Kind == api.KindPlan && !req.PostForm.Has("force") {
		return "", question{api.NewProblem(api.NeedsForce, "this removes the plan in %s, along with any trial, "+
			"contract, boost, allow or deny, and can't be undone. Nothing has changed yet", p.Name)}
	}
	query := url.Values{"key": {key}}
	if id.Action != "" {
		query.Set("action", id.Action)
	} else {
		query.Set("kind", id.Kind)
	}
	conditional := *req
	conditional.ifRevision = p.Revision
	_, err = conditional.send(http.MethodDelete, "/v1/policies/"+p.Name+"/overrides?"+query.Encode(), nil)
	return "removed-" + req.FormValue("layer"), err
}
