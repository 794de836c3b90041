package layout2

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/disk"
)

const catalogID = 0

// migrateGroup writes a group's new files.
func migrateGroup(path string, node nodeFile, id uint32, lost bool, to *disk.Dir, logger *slog.Logger) error {
	logger = logger.With("shard", describe.ShardID(id))
	g, err := readGroup(path, node, id, lost)
	if err != nil {
		return err
	}
	if id == catalogID {
		err = g.translateCatalog()
	} else {
		err = g.translateShard(logger)
	}
	if err == nil {
		err = g.write(to)
	}
	if err == nil {
		logger.Info("translated the log and the snapshot", "entries", len(g.entries), "snapshot_bytes", len(g.state))
	}
	return err
}

// translateCatalog translates the catalog's entries. Its snapshots are already in format 1.
func (g *group) translateCatalog() error {
	if err := g.translateEntries(translateCommand); err != nil {
		return err
	}
	m := catalogfsm.New()
	return g.replay(m.LoadSnapshot, func(e *raft.Log) error {
		_, err := m.Apply(e.Index, e.Data)
		return err
	})
}

// translateShard translates a shard, and warns about what it can't keep exactly.
func (g *group) translateShard(logger *slog.Logger) (err error) {
	t := shardTranslator{inexact: map[string]bool{}}
	if g.meta != nil {
		if g.state, err = t.translateSnapshot(g.state); err != nil {
			return fmt.Errorf("snapshot %s: %w", g.meta.ID, err)
		}
	}
	if err := g.translateEntries(t.translateEntry); err != nil {
		return err
	}
	for policy := range t.inexact {
		logger.Warn("the fixed windows of this policy now begin on other days, so its counts may differ "+
			"until the current window ends", "policy", policy)
	}
	m, overQuota := fsm.New(g.id, fsm.Options{}), 0
	err = g.replay(m.LoadSnapshot, func(e *raft.Log) error {
		applied, err := m.Apply(e.Index, e.Data)
		if err == nil {
			overQuota += countOverQuota(applied.Replies)
		}
		return err
	})
	if err != nil {
		return err
	}
	if overQuota > 0 {
		logger.Warn("some operations in the log are not counted, because their request ids, sessions and holds "+
			"need more memory than a shard now allows", "operations", overQuota)
	}
	if n := m.Stats().RequestIDs; n > 0 {
		logger.Warn("request ids now belong to a caller, and the old version didn't record who sent them; "+
			"a retry with one of these ids is charged again", "request_ids", n)
	}
	_, err = alignmentEntries(m.Capture()) // so that Align can't fail when it is too late
	return err
}

// countOverQuota counts the operations that failed for lack of memory. The old version had no such limit.
func countOverQuota(replies [][]byte) (n int) {
	var res wire.Result
	for _, b := range replies {
		reply, err := wire.DecodeReply(b)
		for more := err == nil && !reply.Replayed; more; {
			if more, _ = reply.Next(&res); more && res.Code == api.TooManyRequests {
				n++
			}
		}
	}
	return n
}

func (g *group) translateEntries(translate func([]byte) ([]byte, error)) (err error) {
	for _, e := range g.entries {
		if e.Type == raft.LogCommand {
			if e.Data, err = translate(e.Data); err != nil {
				return fmt.Errorf("entry %d: %w", e.Index, err)
			}
		}
	}
	return nil
}

// replay tries the translated group on a state machine, so that a failure comes before the old files are moved.
func (g *group) replay(load func(io.Reader) error, apply func(*raft.Log) error) error {
	if g.meta != nil {
		if err := load(bytes.NewReader(g.state)); err != nil {
			return fmt.Errorf("snapshot %s: %w", g.meta.ID, err)
		}
	}
	for _, e := range g.entries {
		if e.Type == raft.LogCommand && (g.meta == nil || e.Index > g.meta.Index) {
			if err := apply(e); err != nil {
				return err
			}
		}
	}
	return nil
}

// entriesPerWrite is large, because each write waits for the disk.
const entriesPerWrite = 4096

func (g *group) write(to *disk.Dir) (err error) {
	log, err := to.OpenLog(g.id, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	// An old vote names an address instead of a member id, so it matches no candidate. That is safe: the node just
	// doesn't vote again in that term.
	delete(g.votes, "made") // it only said that the group exists
	for key, value := range g.votes {
		err = errors.Join(err, log.Set([]byte(key), value))
	}
	if g.id != catalogID {
		err = errors.Join(err, log.SetUint64(keyUnaligned, 1))
	}
	for entries := range slices.Chunk(g.entries, entriesPerWrite) {
		if err == nil {
			err = log.StoreLogs(entries)
		}
	}
	if err != nil || g.meta == nil {
		return err
	}
	snapshots, err := to.OpenSnapshots(g.id, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	m := g.meta
	sink, err := snapshots.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex,
		&raft.InmemTransport{})
	if err != nil {
		return err
	}
	_, err = sink.Write(g.state)
	return errors.Join(err, sink.Close())
}
