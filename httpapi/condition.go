package httpapi

import (
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// etag returns the ETag of a revision.
func etag(revision uint64) string { return `"` + strconv.FormatUint(revision, 10) + `"` }

// setETag sets the ETag header. Header.Set would canonicalize its name to "Etag".
func setETag(w http.ResponseWriter, revision uint64) { w.Header()["ETag"] = []string{etag(revision)} }

// respondIfChanged answers with v, or with 304 if the caller's If-None-Match lists this revision.
func respondIfChanged(w http.ResponseWriter, r *request, revision uint64, v any) error {
	setETag(w, revision)
	tag := etag(revision)
	star, tags, _ := parseEntityTags(r.Header.Values("If-None-Match"))
	if star || slices.Contains(tags, tag) || slices.Contains(tags, "W/"+tag) { // weak comparison: RFC 9110, 8.8.3.2
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	return respondOK(w, v)
}

// condition must be true for an edit to take effect. The zero value is always true.
type condition struct {
	revisions []uint64 // If-Match: "7", "8"; the policy has one of these revisions
	exists    bool     // If-Match: *
	isNew     bool     // If-None-Match: *
}

// readCondition reads an edit's If-Match and If-None-Match headers.
func readCondition(r *request) (c condition, err error) {
	match, noneMatch := r.Header.Values("If-Match"), r.Header.Values("If-None-Match")
	c.isNew, _, _ = parseEntityTags(noneMatch)
	star, tags, ok := parseEntityTags(match)
	c.exists = star
	for _, t := range tags {
		// Weak tags never match in If-Match.
		if v, err := strconv.ParseUint(strings.Trim(t, `"`), 10, 64); err == nil && etag(v) == t {
			c.revisions = append(c.revisions, v)
		}
	}
	switch {
	case match != nil && noneMatch != nil:
		return c, api.NewProblem(api.InvalidRequest, "use either If-Match or If-None-Match, not both")
	case noneMatch != nil && !c.isNew:
		return c, api.NewProblem(api.InvalidRequest, "for a change, If-None-Match must be *")
	case match != nil && !ok:
		return c, api.NewProblem(api.InvalidRequest, `invalid If-Match; use a revision in quotes, such as "7", or *`)
	case tags != nil && c.revisions == nil:
		return c, api.NewProblem(api.RevisionConflict, "no policy has revision %.80s", strings.Join(match, ", "))
	}
	return c, nil
}

// ifMatch picks the revision that a command requires, because a command can name only one. It prefers the
// policy's revision in this node's copy of the catalog. If the copy is behind, the newest is the best guess.
func (s *Service) ifMatch(policy string, revisions []uint64) *uint64 {
	if len(revisions) == 0 {
		return nil
	}
	if p, ok := s.Node.Catalog().Policies[policy]; ok && slices.Contains(revisions, p.Doc.Revision) {
		return new(p.Doc.Revision)
	}
	return new(slices.Max(revisions))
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
