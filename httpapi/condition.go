package httpapi

import (
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

// maxTags is the maximum number of revisions in an If-Match. Each one needs its own attempt.
const maxTags = 8

// etag returns the ETag of a revision.
func etag(revision uint64) string { return `"` + strconv.FormatUint(revision, 10) + `"` }

// respondIfChanged answers with v, or with 304 if the caller's If-None-Match lists this revision.
func respondIfChanged(w http.ResponseWriter, r *request, revision uint64, v any) error {
	tag := etag(revision)
	w.Header()["ETag"] = []string{tag}
	star, tags, _ := parseEntityTags(r.Header.Values("If-None-Match"))
	if star || slices.Contains(tags, tag) || slices.Contains(tags, "W/"+tag) { // weak comparison: RFC 9110, 8.8.3.2
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	return respondOK(w, v)
}

// condition must be true for an edit to take effect. The zero value is always true.
type condition struct {
	revision *uint64 // If-Match: "7"; the policy has this revision
	exists   bool    // If-Match: *
	isNew    bool    // If-None-Match: *
}

// addTo adds the condition to a command.
func (c condition) addTo(cmd *catalogfsm.Command) error {
	switch {
	case cmd.SetEnforcement != nil && c != (condition{}):
		return api.NewProblem(api.InvalidRequest, "If-Match and If-None-Match only work for policies; remove the header")
	case c.isNew && (cmd.PutPolicy == nil || cmd.PutPolicy.RevertedTo > 0):
		return api.NewProblem(api.InvalidRequest, "If-None-Match does not work for this change; use If-Match")
	case cmd.PutPolicy != nil:
		p := cmd.PutPolicy
		p.IfMatch, p.NoneMatch = c.revision, c.isNew
		p.AnyMatch = c.exists || p.RevertedTo > 0 // a revert must not recreate a deleted policy
	case cmd.DeletePolicy != nil:
		cmd.DeletePolicy.IfMatch, cmd.DeletePolicy.AnyMatch = c.revision, c.exists
	case cmd.PutOverride != nil:
		cmd.PutOverride.IfMatch, cmd.PutOverride.AnyMatch = c.revision, c.exists
	case cmd.DeleteOverride != nil:
		cmd.DeleteOverride.IfMatch, cmd.DeleteOverride.AnyMatch = c.revision, c.exists
	}
	return nil
}

// readConditions reads an edit's If-Match and If-None-Match headers. One of the conditions must be true.
func readConditions(r *request) ([]condition, error) {
	match, noneMatch := r.Header.Values("If-Match"), r.Header.Values("If-None-Match")
	switch {
	case len(match) > 0 && len(noneMatch) > 0:
		return nil, api.NewProblem(api.InvalidRequest, "use either If-Match or If-None-Match, not both")
	case len(noneMatch) > 0:
		if star, _, _ := parseEntityTags(noneMatch); !star {
			return nil, api.NewProblem(api.InvalidRequest, "If-None-Match must be * here, so that an existing policy is not replaced")
		}
		return []condition{{isNew: true}}, nil
	case len(match) == 0:
		return []condition{{}}, nil
	}
	star, tags, ok := parseEntityTags(match)
	switch {
	case !ok:
		return nil, api.NewProblem(api.InvalidRequest, `invalid If-Match; use a revision in quotes, such as "7", or *`)
	case star:
		return []condition{{exists: true}}, nil
	}
	var conds []condition
	for _, t := range tags {
		// Weak tags never match in If-Match.
		if v, err := strconv.ParseUint(strings.Trim(t, `"`), 10, 64); err == nil && etag(v) == t {
			conds = append(conds, condition{revision: &v})
		}
	}
	switch n := len(conds); {
	case n == 0:
		return nil, api.NewProblem(api.RevisionConflict, "no policy has revision %.80s", strings.Join(match, ", "))
	case n > maxTags:
		return nil, api.NewProblem(api.InvalidRequest, "If-Match can have up to %d revisions, not %d", maxTags, n)
	}
	return conds, nil
}

var (
	entityTag     = regexp.MustCompile(`(W/)?"[^" \t]*"`)
	entityTagList = regexp.MustCompile(`^[ \t,]*((W/)?"[^" \t]*"[ \t]*(,[ \t,]*|$))+$`)
)

// parseEntityTags parses an If-Match or If-None-Match header: either * or a list of entity tags (RFC
// 9110, 13.1.1). Weak tags keep their W/. ok is false if the header is invalid.
func parseEntityTags(lines []string) (star bool, tags []string, ok bool) {
	list := strings.Join(lines, ",")
	switch {
	case strings.Trim(list, " \t") == "*":
		return true, nil, true
	case !entityTagList.MatchString(list):
		return false, nil, false
	}
	return false, entityTag.FindAllString(list, -1), true
}
