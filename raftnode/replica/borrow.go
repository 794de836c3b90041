package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// A replica gets no entries while its disk hangs, or while its group has no leader. It can still borrow committed commands
// from any replica that has them. They only go into its state machine, which skips them when Raft delivers them later.

// Command is a committed entry for the state machine.
type Command struct {
	Index uint64 `json:"index"`
	Data  []byte `json:"data"`
}

// maxLentBytes is the size at which [Replica.Lend] stops.
const maxLentBytes = 1 << 20

// Lend returns the next committed commands after an index. There are none if the log no longer begins there.
// Other nodes may still ask after Close.
func (r *Replica) Lend(after uint64) (commands []Command) {
	committed := r.Committed()
	if resumed := r.Resumed(); resumed != nil {
		committed = max(committed, resumed.index)
	}
	var entry raft.Log
	for i, size := after+1, 0; i <= committed && size < maxLentBytes && r.log.TryGetLog(i, &entry) == nil; i++ {
		if entry.Type == raft.LogCommand {
			commands, size = append(commands, Command{i, entry.Data}), size+len(entry.Data)
		}
		entry = raft.Log{}
	}
	return commands
}

// Borrow applies what another replica has lent after an index of [Replica.LastCommand].
func (r *Replica) Borrow(ctx context.Context, commands []Command) error {
	m := r.machine
	if err := m.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer m.lock.Release(1)
	_, applied := m.Last()
	if len(commands) == 0 || commands[len(commands)-1].Index <= applied {
		return nil
	}
	m.aheadUntil.Store(commands[len(commands)-1].Index)
	r.forgetProgress()
	r.cfg.ClusterTime.RecordArrival()
	for _, c := range commands {
		if c.Index <= applied {
			continue
		}
		if _, err := m.StateMachine.Apply(c.Index, c.Data); err != nil {
			m.aheadUntil.Store(applied) // Raft stops the node when it gets to this entry
			return fmt.Errorf("apply entry %d of %s: %w", c.Index, r, err)
		}
		applied = c.Index
	}
	return nil
}

// forgetProgress keeps a restart from resuming, because the log lacks what is borrowed. It doesn't wait for a disk that hangs.
func (r *Replica) forgetProgress() {
	done := make(chan struct{})
	go func() {
		defer close(done)
		p := &r.progress
		_ = p.lock.Acquire(context.Background(), 1)
		defer p.lock.Release(1)
		if p.saved > 0 && r.machine.aheadUntil.Load() > 0 && !r.closed.Load() && r.log.SaveCommitted(0) == nil {
			p.saved = 0
		}
	}()
	if r.DiskStuck() {
		return
	}
	select {
	case <-done:
	case <-time.After(r.stuckAfter()):
	}
}
