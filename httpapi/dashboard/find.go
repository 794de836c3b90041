package dashboard

import (
	"net/http"
	"net/url"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// findPage handles the search box. That is a POST, so that a secret key doesn't end up in a URL.
func findPage(req *pageRequest) (any, error) {
	key := req.PostFormValue("key")
	if req.Method != http.MethodPost { // after a login
		return redirect("/ui/search"), nil
	}
	list, err := policiesToCheck(req, "")
	if err != nil {
		return nil, err
	}
	if to := pageOfHash(req, key, list); to != "" {
		return to, nil
	}
	return redirect("/ui/key?key=" + url.QueryEscape(key)), nil
}

// pageOfHash returns the page of a secret's hash, if the cluster has a record of that hash, and otherwise "". It
// ignores errors, because the page that the visitor gets instead shows them.
func pageOfHash(req *pageRequest, secret string, list api.PolicyList) redirect {
	hash := keyhash.Of(trimPasted(secret))
	if hash == "" || !isKnown(req, hash, list) {
		return ""
	}
	return redirect("/ui/key?hashed=true&key=" + hash)
}

// isKnown reports whether the cluster has a record of a key in some policies.
func isKnown(req *pageRequest, key string, list api.PolicyList) bool {
	var known atomic.Bool
	var calls errgroup.Group
	calls.SetLimit(16)
	var denials api.DenialList
	var top api.Top
	calls.Go(func() error { return req.get("/v1/denials?since=168h&limit=1&key="+url.QueryEscape(key), &denials) })
	calls.Go(func() (err error) {
		top, err = req.busiestKeys("")
		return err
	})
	for _, b := range bucketsIn(list) {
		calls.Go(func() error {
			b.explain(req, key)
			b.loadCredits(req, key)
			if b.Problem == nil && (b.hasTraces() || b.isNamed(key)) {
				known.Store(true)
			}
			return nil
		})
	}
	calls.Wait()
	return known.Load() || len(activePolicies(key, top, denials)) > 0
}
