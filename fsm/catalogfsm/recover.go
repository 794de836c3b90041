package catalogfsm

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// LostRevisions is how many revisions a cluster skips when it continues from the files or the backup of another. Clients,
// edges and operators may know revisions that no file has, and would take new edits for old ones.
const LostRevisions = 1_000_000

// Recovery describes a new cluster that starts from the files of an old one.
type Recovery struct {
	ClusterID   string
	MemberID    string // of its only member, even if the old cluster had removed it
	Revision    uint64 // the newest in any shard, which may be ahead of the catalog
	Format      uint8  // the newest in any shard or in node.json
	Secret      []byte // from access.NewReceiptSecret, in case the catalog has lost its own; the shards keep theirs
	AuthEnabled bool   // from node.json, because the catalog may have lost the entry that enabled it

	PolicyRevisions map[string]uint64 // the newest of each policy in any shard
	At              string            // as in [Note]
	// Found is the catalog as the files had it, if [Machine.PassTime] has run since. An override that expired on the way
	// took a revision that a lost edit may have had, too.
	Found *View

	SlotMap api.SlotMap // it applies if it is newer than the catalog's

	// These only apply if the whole catalog was lost.
	ShardLimit int64      // the [View.MemoryLimit] of some shard
	ShardSlots int        // how many slots that shard had
	Held       [][]uint32 // the shards of each node that is known
}

// bucketMemory is the inverse of [View.MemoryLimit]. It is too low if an unknown node had more slots.
func (c *Recovery) bucketMemory(slots []int) api.Bytes {
	limit, most := c.ShardLimit, 0
	if c.ShardSlots == 1 {
		limit /= isolatedSlots
	}
	for _, shards := range c.Held {
		load := 0
		for _, id := range shards {
			if slots[id] == 1 {
				load += isolatedSlots
			} else {
				load += slots[id]
			}
		}
		most = max(most, load)
	}
	whole, rest := limit/api.Slots*int64(most), limit%api.Slots*int64(most)
	return api.Bytes(whole + (rest+api.Slots-1)/api.Slots) // rounded up, because the limit was rounded down
}

// WithSplitsUpTo returns what v would be once its splits have created a shard, and all before it.
func (v *View) WithSplitsUpTo(shard uint32) *View {
	after := *v
	for len(after.Splits) > 0 && after.Splits[0].Child <= shard {
		after.finishSplit()
	}
	return &after
}

// Recover reassigns a loaded catalog to a new cluster. Call it before the catalog is used.
//
// A bucket ignores limits that are older than its own. So a policy whose later edits were lost gets a new revision.
// Recover returns the names of those policies.
func (m *Machine) Recover(c Recovery) (reverted []string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, found := *m.view.Load(), cmp.Or(c.Found, m.view.Load())
	if v.SlotMap.Version < c.SlotMap.Version {
		routes, err := c.SlotMap.Table()
		if err != nil {
			return nil, err
		}
		v.SlotMap, v.routes = c.SlotMap, routes
	}
	if found.SlotMap.Version == 0 {
		v.Settings.BucketMemory = c.bucketMemory(v.SlotCounts())
	}
	v.Splits, v.splitCommitted, v.Placement, v.sizedFor = nil, false, Placement{}, nil
	v.ClusterID, v.CreatedAt, v.Repair = c.ClusterID, 0, Repair{}
	v.Revision = max(v.Revision, c.Revision) + LostRevisions
	v.AuthEnabled = v.AuthEnabled || c.AuthEnabled
	v.setFormat(c.Format, c.Secret)
	v.pendingRestore = pendingRestore{} // nobody will finish it
	for name, p := range v.Policies() {
		survived := found.Policy(name).Doc.Revision
		if c.PolicyRevisions[name] <= survived {
			continue
		}
		doc := p.Doc
		doc.Revision = v.Revision
		v.storePolicy(doc, p.exceptions, p.history.with(&api.PolicyRevision{
			Revision: v.Revision, Change: api.PolicyReverted, RevertedTo: survived, TimeNS: m.timestamp, Document: &doc,
			At: c.At, Author: "rlstore recover", Reason: "later changes were lost",
		}))
		reverted = append(reverted, name)
	}
	v.resolveAll()
	isOnlyMember := func(id string) bool { return id == c.MemberID }
	v.RemovedMembers = slices.DeleteFunc(slices.Clone(v.RemovedMembers), isOnlyMember)
	m.view.Store(&v)
	return reverted, nil
}

// SkipRevisions makes sure that a backup's catalog is not behind a revision that someone may have seen. A restore
// continues from there.
func (m *Machine) SkipRevisions(seen uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := *m.view.Load()
	v.Revision = max(v.Revision, seen)
	m.view.Store(&v)
}
