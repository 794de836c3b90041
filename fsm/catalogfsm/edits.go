package catalogfsm

import (
	"cmp"
	"maps"
	"slices"
)

// A view remembers what its latest revisions have changed. So whoever follows the catalog can handle a change without
// comparing two whole catalogs. This is not replicated state: a snapshot doesn't have it.

// maxRecentEdits is how many policies and keys a view remembers. That is over a minute at 200 changes a second.
const maxRecentEdits = 1 << 14

// recentEdit says that a revision may have changed the limits of a key.
type recentEdit struct {
	revision uint64
	policy   string
	key      string // "" stands for all keys
}

// editLog holds the latest edits, oldest first. Views share its array. Only the successor of the newest view appends to
// it, beyond the part that any published view can see.
type editLog struct {
	edits []recentEdit
	since uint64 // it has all edits of later revisions
}

// noteEdit records a change of a whole policy, which includes its creation and deletion.
func (v *View) noteEdit(policy string) { v.log.add(recentEdit{v.Revision, policy, ""}) }

// noteOverrideEdits records that these overrides have begun, changed or ended.
func (v *View) noteOverrideEdits(policy string, list []*override) {
	matchesMany := func(o *override) bool { return o.kind() != exactKey }
	if len(list) > maxRecentEdits/4 || slices.ContainsFunc(list, matchesMany) {
		v.noteEdit(policy)
		return
	}
	for _, o := range list {
		v.log.add(recentEdit{v.Revision, policy, o.sortKey})
	}
}

// forgetEdits records that v's revision may have changed anything.
func (v *View) forgetEdits() { v.log = editLog{since: v.Revision} }

func (l *editLog) add(e recentEdit) {
	if len(l.edits) == maxRecentEdits {
		l.since, l.edits = l.edits[0].revision, l.edits[1:]
	}
	l.edits = append(l.edits, e)
}

// Edit names the keys of a policy whose limits may have changed.
type Edit struct {
	Policy string
	Keys   []string // sorted; nil stands for all keys
}

// EditsSince returns what has changed since an earlier view of the same machine, sorted by policy. It returns nil if
// anything may have changed, or if old is nil. Its cost depends only on the number of changes.
func (v *View) EditsSince(old *View) []Edit {
	if old == nil || old.Revision < v.log.since || old.Revision > v.Revision {
		return nil
	}
	first, _ := slices.BinarySearchFunc(v.log.edits, old.Revision+1, func(e recentEdit, revision uint64) int {
		return cmp.Compare(e.revision, revision)
	})
	keysOf := map[string][]string{}
	for _, e := range v.log.edits[first:] {
		keysOf[e.policy] = append(keysOf[e.policy], e.key)
	}
	edits := []Edit{}
	for _, name := range slices.Sorted(maps.Keys(keysOf)) {
		keys := keysOf[name]
		slices.Sort(keys)
		if keys[0] == "" {
			keys = nil
		}
		edits = append(edits, Edit{name, slices.Compact(keys)})
	}
	return edits
}
