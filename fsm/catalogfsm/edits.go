package catalogfsm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// A view remembers what its latest revisions have changed. So whoever follows the catalog can handle a change without
// comparing two whole catalogs. This is not replicated state: a snapshot doesn't have it.

// maxRecentEdits is how many policies and keys a view remembers. That is over two minutes at 200 changes a second.
const maxRecentEdits = 1 << 15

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
func (v *View) noteEdit(name string) { v.log.add(recentEdit{v.Revision, name, ""}) }

// noteOverrideEdits records that these overrides have begun, changed or ended.
func (v *View) noteOverrideEdits(name string, list []*override) {
	matchesMany := func(o *override) bool { return o.kind() != exactKey }
	if len(list) > api.MaxOverrideEdit || slices.ContainsFunc(list, matchesMany) {
		v.noteEdit(name)
		return
	}
	for _, o := range list {
		v.log.add(recentEdit{v.Revision, name, o.sortKey})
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

// EditsSince returns what has changed since an earlier view of the same machine, sorted by policy. It returns nil if
// anything may have changed, or if old is nil. Its cost depends only on the number of changes.
func (v *View) EditsSince(old *View) []policy.Edit {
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
	edits := []policy.Edit{}
	for _, name := range slices.Sorted(maps.Keys(keysOf)) {
		keys := keysOf[name]
		slices.Sort(keys)
		if keys[0] == "" {
			keys = nil
		}
		edits = append(edits, policy.Edit{Policy: name, Keys: slices.Compact(keys)})
	}
	return edits
}
