package warnings

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// MissedRequests warns if o bans or denies addresses, but a check counts some of their requests by a header instead.
// check may be nil.
func MissedRequests(check *api.Check, o *api.Override) (_ Warning, ok bool) {
	header := overrides.EscapingHeader(check, o)
	w := warn("a %s of addresses doesn't reach requests with the header %s, even if its value is invented",
		o.Action, header)
	return w.remedy("set it in a policy with check: {key: [address]}, and check that policy first (docs/crawlers.md)"),
		header != ""
}
