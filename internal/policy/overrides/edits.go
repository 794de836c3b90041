package overrides

import (
	"slices"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/api"
)

// keptChanges is how many of the latest changes of overrides and bans a policy's history has without gaps.
const keptChanges = 20

// EditsSince returns a function that says what has been edited since the first denial of a run, as far as that may
// concern its key. It says "" if the denial has no revision. It calls readHistory at most once for each policy.
func EditsSince(readHistory func(policy string) (api.RevisionList, error)) func(api.Denial) string {
	histories := map[string]func() (api.RevisionList, error){}
	return func(d api.Denial) string {
		if d.PolicyRevision == 0 {
			return ""
		}
		policy, _ := api.CutAnonymous(d.Policy)
		if histories[policy] == nil {
			histories[policy] = sync.OnceValues(func() (api.RevisionList, error) { return readHistory(policy) })
		}
		switch history, err := histories[policy](); {
		case err == nil:
			return editsIn(history, d)
		case api.AsProblem(err).Code == api.UnknownPolicy:
			return "the policy was deleted"
		}
		return "unknown, because the policy's history can't be read now"
	}
}

func editsIn(history api.RevisionList, d api.Denial) string {
	var edits []string
	var changes []api.PolicyRevision // of overrides and bans
	for _, r := range history.Revisions {
		switch {
		case r.Revision <= d.PolicyRevision:
		case r.Document == nil:
			changes = append(changes, r)
		case edits == nil:
			edits = append(edits, "the policy was edited")
		}
	}
	concernsKey := func(r api.PolicyRevision) bool { return namesKey(r, d.Key) }
	mayConcernKey := func(r api.PolicyRevision) bool {
		endsSome := r.Expired > 0 || r.Removed > 0
		return r.Set > 0 || endsSome && mayHaveHadOverride(history, d)
	}
	switch {
	case slices.ContainsFunc(changes, concernsKey):
		edits = append(edits, "the key's override or ban was edited")
	case len(changes) >= keptChanges:
		edits = append(edits, "the history of overrides doesn't reach back that far")
	case slices.ContainsFunc(changes, mayConcernKey):
		edits = append(edits, "overrides have expired or were edited in a batch, maybe the key's")
	case edits == nil:
		return "no edits"
	}
	return strings.Join(edits, "; ")
}

func namesKey(r api.PolicyRevision, key string) bool {
	return Matches(api.Override{Key: r.Override, Network: r.Network}, key)
}

// mayHaveHadOverride reports whether an override or a ban may have matched the key of d. Expiries and batches don't
// name their keys, so only a complete history can rule that out.
func mayHaveHadOverride(history api.RevisionList, d api.Denial) bool {
	changes := 0
	for _, r := range history.Revisions {
		if r.Document != nil {
			continue
		}
		changes++
		if r.Set > 0 || namesKey(r, d.Key) {
			return true
		}
	}
	return changes >= keptChanges
}
