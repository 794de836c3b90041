package dashboard

import (
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// The functions in this file apply a form of a key's page. Each returns what the next page should report, because the
// API also succeeds if there was nothing to do.

func resetKey(req *pageRequest, target api.KeyRequest, action string) (done string, err error) {
	x, done := req.explainTarget(target), action
	lacksTokens := func(l api.LimitState) bool { return describe.Refill(x, l) > 0 }
	if x != nil && !describe.MayBeHeldBack(x) && !slices.ContainsFunc(x.Limits, lacksTokens) {
		done = "full"
	}
	if x != nil && x.PausedForMS > 0 {
		done = "reset-resume"
	}
	keepsBlock := action != "refill"
	_, err = req.send(http.MethodPost, "/v1/reset", api.ResetRequest{KeyRequest: target, KeepUsage: keepsBlock})
	return done, err
}

func unblockKey(req *pageRequest, target api.KeyRequest, action string) (done string, err error) {
	if x := req.explainTarget(target); x != nil && !describe.MayBeHeldBack(x) {
		action = "not-blocked"
	}
	_, err = req.send(http.MethodPost, "/v1/unblock", target)
	return action, err
}

func voidGrant(req *pageRequest, policy, key string) (done string, err error) {
	var res api.CreditResponse
	void := api.VoidRequest{Policy: policy, Key: key, ID: req.FormValue("id")}
	err = req.sendJSON(http.MethodPost, "/v1/credits/void", void, &res)
	switch {
	case res.Duplicate:
		return "voided-before", err
	case res.Voided == 0:
		return "empty-grant", err
	}
	return "void", err
}

// explainTarget returns a key's state, or nil. The change that follows will say what is wrong.
func (req *pageRequest) explainTarget(target api.KeyRequest) (x *api.Explanation) {
	body := api.ExplainRequest{Policy: target.Policy, Key: target.Key, Anonymous: target.Anonymous}
	if req.sendJSON(http.MethodPost, "/v1/explain", body, &x) != nil {
		return nil
	}
	return x
}
