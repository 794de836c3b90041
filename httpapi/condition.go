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

// etag returns the ETag of a revision.
func etag(revision uint64) string { return `"` + strconv.FormatUint(revision, 10) + `"` }

// setETag sets the ETag header. Header.Set would canonicalize its name to "Etag".
func setETag(w http.ResponseWriter, revision uint64) { w.Header()["ETag"] = []string{etag(revision)} }

// respondIfChanged answers with v, or with 304 if the caller's If-None-Match lists this revision.
func respondIfChanged(w http.ResponseWriter, r *request, revision uint64, v any) error {
	setETag(w, revision)
	for tag := range strings.SplitSeq(strings.Join(r.Header.Values("If-None-Match"), ","), ",") {
		tag = strings.TrimSpace(tag)
		if tag == "*" || strings.TrimPrefix(tag, "W/") == etag(revision) { // weak comparison: RFC 9110, 8.8.3.2
			w.WriteHeader(http.StatusNotModified)
			return nil
		}
	}
	return respondOK(w, v)
}

var entityTag = regexp.MustCompile(`^(W/)?"[^" \t]*"$`)

// readCondition reads an edit's If-Match and If-None-Match headers. Unlike RFC 9110, it accepts no lists, because a
// command can name only one revision.
func readCondition(r *request) (none catalogfsm.Condition, err error) {
	match, noneMatch := r.Header.Values("If-Match"), r.Header.Values("If-None-Match")
	tag := strings.Join(slices.Concat(match, noneMatch), ",")
	switch {
	case match == nil && noneMatch == nil:
		return none, nil
	case match != nil && noneMatch != nil:
		return none, api.NewProblem(api.InvalidRequest, "use either If-Match or If-None-Match, not both")
	case tag == "*":
		return catalogfsm.Condition{IfExists: match != nil, IfMissing: noneMatch != nil}, nil
	case noneMatch != nil:
		return none, api.NewProblem(api.InvalidRequest, "for a change, If-None-Match must be *")
	case !entityTag.MatchString(tag):
		return none, api.NewProblem(api.InvalidRequest,
			`invalid If-Match; use one revision in quotes, such as "7", or *`)
	}
	revision, err := strconv.ParseUint(strings.Trim(tag, `"`), 10, 64)
	if err != nil || etag(revision) != tag { // weak tags never match in If-Match
		return none, api.NewProblem(api.RevisionConflict, "no policy has revision %.80s", tag)
	}
	return catalogfsm.Condition{IfRevision: &revision}, nil
}
