package dashboard

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// keyFields has, for each page with a search form, the fields into which a visitor may paste a secret.
var keyFields = map[string][]string{
	"key": {"key"}, "search": {"contains"}, "denials": {"key", "tag"}, "usage": {"search", "prefix"},
}

// unmatched is a text that may be a secret, because the cluster has no record of it.
type unmatched struct {
	Hashes   []secretHash
	IsUnsure bool // some lookups have failed
}

// findPage handles all forms that search for a key. They POST, and their text enters a URL only if it is an address or
// a part of a stored key, or if the visitor insists. Until then, no read puts it into a shard's log.
func findPage(req *pageRequest) (any, error) {
	page := req.FormValue("in")
	if keyFields[page] == nil {
		page = "key"
	}
	if req.Method != http.MethodPost { // after a login
		return redirect("/ui/search"), nil
	}
	query := maps.Clone(req.PostForm)
	query.Del("force")
	results := redirect("/ui/" + page + "?" + query.Encode())
	if req.PostForm.Has("force") {
		return results, nil
	}
	for _, field := range keyFields[page] {
		text := req.pasted(field)
		if bareName(text) == "" {
			continue
		}
		other, err := screen(req, page, text)
		if _, isUnmatched := other.(unmatched); isUnmatched && page == "usage" {
			req.Page = page
			return usagePage(req)
		}
		if other != nil || err != nil {
			return other, err
		}
	}
	return results, nil
}

// screen returns the page of a text's hash or of its customer, or an [unmatched]. It returns nil if the text may enter
// the URL of page.
func screen(req *pageRequest, page, text string) (any, error) {
	if overrides.NamesAddresses(&api.Override{Key: text}) {
		return nil, nil
	}
	list, err := policiesToCheck(req, "")
	if err != nil {
		return nil, err
	}
	req, cancel := req.within(searchTime)
	defer cancel()
	if to := pageOfHash(req, text, list); to != "" {
		return to, nil
	}
	if isKnown(req, text, "", list) {
		return nil, nil
	}
	s, err := findKeys(req, bareName(text), "", list)
	if len(s.Matches) > 0 {
		return nil, nil
	}
	if page != "usage" && !req.URL.Query().Has("exact") {
		if to := pageOfLeadingTag(req, text, list); to != "" {
			return to, nil
		}
	}
	return unmatched{hashesOf(text, list), err != nil || len(s.Unfinished)+s.Unchecked > 0}, nil
}

// pageOfLeadingTag returns the page of a key's customer, if that is known, and otherwise "". A key leaves no record
// while its customer's limit denies its takes. Only the tag enters the URL, because the rest may be a secret.
func pageOfLeadingTag(req *pageRequest, key string, list api.PolicyList) redirect {
	tag := leadingTag(key)
	if tag != "" && !isKnown(req, "{"+tag+"}", "", list) {
		tag = findTag(req, tag, list)
	}
	if tag == "" {
		return ""
	}
	return redirect("/ui/customer?from=key&tag=" + url.QueryEscape(tag))
}

// isKnown reports whether the cluster has a record of a key in some policies. It keeps the key out of the shards' logs.
// For hashKind, see [bucket.expectsOtherHash].
func isKnown(req *pageRequest, key, hashKind string, list api.PolicyList) bool {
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
			if !known.Load() && b.hasRecord(req, key, hashKind) {
				known.Store(true)
			}
			return nil
		})
	}
	calls.Wait()
	return known.Load() || len(activePolicies(key, top, denials)) > 0
}

// hasRecord reports whether a key has usage, credits, a block or an override. It reads a replica.
func (b *bucket) hasRecord(req *pageRequest, key, hashKind string) bool {
	target := api.KeyRequest{Policy: b.Name, Key: key, Anonymous: b.Anonymous}
	peek := api.PeekRequest{KeyRequest: target, Priority: true} // otherwise, headroom would look spent
	if req.sendJSON(http.MethodPost, "/v1/peek?consistency=stale", peek, &b.State) != nil {
		return false
	}
	isHeldBack := func(l api.LimitState) bool { return l.Name == api.BlockLimit || l.Name == api.PauseLimit }
	hasWait := slices.ContainsFunc(b.Limits, isHeldBack)
	b.Limits = slices.DeleteFunc(b.Limits, func(l api.LimitState) bool { return api.IsStandIn(l.Name) })
	if b.expectsOtherHash(hashKind) {
		return b.hasUsage()
	}
	b.loadCredits(req, key)
	if hasWait || b.hasTraces() {
		return true
	}
	s := &search{Text: key, limit: 1, found: map[[2]string][]string{}}
	return s.readOverrides(req, b.Name) == nil && s.found[[2]string{key, b.Name}] != nil
}
