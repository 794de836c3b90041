package peers

import (
	"fmt"
	"time"

	"github.com/rlstore/rlstore/raftnode/member"
)

// If two processes run as one node, the newer one can't replace the older, because its disk may lack entries that the
// older one has confirmed. But the older one may be the stale copy, if its machine has booted first. Only the operator
// knows.

const duplicateAdvice = "If the node has moved, disable rlstore on its old machine, and start it on the other. " +
	"To add a node, use an empty data directory"

// duplicateMemory is how long the status warns of a rejected process.
const duplicateMemory = 10 * time.Minute

// duplicateNodeError returns the error for a newer process, when an older one at addr is running as the same node.
func duplicateNodeError(newer member.Member, addr string) error {
	return fmt.Errorf("%w %s: the one at %s must stop, because the other is responding at %s. %s",
		member.ErrDuplicate, newer.ID.NodeID(), newer.Raft, addr, duplicateAdvice)
}

// noteDuplicate records that this node has rejected a newer process, because an older one responds at addr.
func (t *Tracker) noteDuplicate(newer member.Member, addr string) {
	t.duplicateWarning.Do(func() {
		t.cfg.Logger.Error("two processes are running with the same node identity; ignoring the newer one. "+
			duplicateAdvice, "peer", newer.ID, "raft", addr, "ignored", newer.Raft)
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rejected, t.rejectedAt = newer, time.Now()
	t.rejection = fmt.Sprintf("two processes have run as node %s, and the one at %s was rejected in favor of the one "+
		"at %s. %s", newer.ID.NodeID(), newer.Raft, addr, duplicateAdvice)
}

// DuplicateWarning describes the last process that this node has rejected, if that was recently, and the member
// hasn't moved to its address since. Otherwise it is "".
func (t *Tracker) DuplicateWarning() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.members[t.rejected.ID]
	if time.Since(t.rejectedAt) > duplicateMemory || p != nil && p.Raft == t.rejected.Raft {
		return ""
	}
	return t.rejection
}
