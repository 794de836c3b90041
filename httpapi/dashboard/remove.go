package dashboard

import (
	"fmt"
	"net/http"
	"net/url"
)

// removeOverride removes the layer that the form names, so that a second click can't remove the plan beneath it.
func removeOverride(req *pageRequest, policy, key string) (done string, err error) {
	p, err := req.policy(policy) // first, so that its revision isn't newer than the layer
	if err != nil {
		return "", err
	}
	x, err := explainKey(req, policy, key)
	if err != nil {
		return "", err
	}
	top := x.Override
	if top == nil || top.Key != key || fmt.Sprint(top.Revision) != req.FormValue("revision") {
		return "not-removed", nil
	}
	conditional := *req
	conditional.ifRevision = p.Revision
	query := url.Values{"key": {key}, "reason": {req.FormValue("reason")}}
	_, err = conditional.send(http.MethodDelete, "/v1/policies/"+p.Name+"/overrides?"+query.Encode(), nil)
	return "remove", err
}
