package dashboard

import (
	"net/http"
	"slices"
)

// statusPages always refresh. The others search keys or denials, which costs too much to repeat without a reason.
var statusPages = []string{"overview", "policies", "policy", "cluster"}

// noteOutage makes the page refresh until it is complete. Running out of the page's own time isn't an outage.
func (req *pageRequest) noteOutage() {
	if req.sawOutage != nil && req.Context().Err() == nil {
		req.sawOutage.Store(true)
	}
}

// Refreshes reports whether the browser should keep the page up to date.
func (req *pageRequest) Refreshes() bool {
	if req.sawOutage == nil || req.Method != http.MethodGet { // a refresh would lose a submitted form
		return false
	}
	isUnavailable := req.Problem != nil && req.Problem.Status >= http.StatusInternalServerError
	return slices.Contains(statusPages, req.route) || isUnavailable || req.sawOutage.Load()
}
