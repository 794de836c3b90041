package script

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// entryKinds has the names of the kinds in fsm/entry.go.
var entryKinds = map[uint8]string{
	1: "ops", 2: "slots", 3: "tick", 4: "clock", 5: "memory limit", 6: "chunk", 7: "end of a restore",
	8: "purge", 9: "gap", 10: "fork", 11: "webhook", 12: "acks", 13: "synced ops", 14: "secret",
}

// String describes the fact, and decodes its data.
func (f Fact) String() string {
	switch f.Name {
	case Reply:
		return "reply: " + describeReply(f.Data)
	case SnapshotBytes:
		return "snapshot:" + describeSnapshot(f.Data)
	case Chunk:
		return fmt.Sprintf("chunk for shard %d:%s", f.Shard, describeSnapshot(f.Data))
	case SwitchEntry:
		return "switches: " + describeEntry(f.Data)
	}
	return f.Name + ": " + string(f.Data)
}

// String describes the step, and decodes its data.
func (s Step) String() string {
	data, p, changes := s.Data, s.Policy, s.Changes
	s.Data, s.Policy, s.Changes = nil, nil, nil
	text := describeFields(s)
	switch s.Action {
	case Apply:
		text += "\n  " + describeEntry(data)
	case Peek:
		op, _, _ := wire.CutOp(data)
		text += "\n  " + describeOp(op)
	case Load:
		text += describeSnapshot(data)
	}
	if p != nil {
		text += p.describe()
	}
	for _, c := range changes {
		text += fmt.Sprintf("\n  change at %d, edits %q", c.At, c.Edits)
		for _, name := range slices.Sorted(maps.Keys(c.Policies)) {
			text += c.Policies[name].describe()
		}
	}
	return text
}

func describeEntry(entry []byte) string {
	kind, timestamp, body, err := header.Open(entry)
	if err != nil {
		return fmt.Sprintf("%v: %x", err, entry)
	}
	text := fmt.Sprintf("%s in format %d at stamp %d", entryKinds[kind], header.Format(entry), timestamp)
	if !strings.HasSuffix(entryKinds[kind], "ops") {
		return fmt.Sprintf("%s: %.200x", text, body)
	}
	r := codec.NewReader(body)
	for i := range r.Number(0, uint64(len(body))) {
		text += fmt.Sprintf("\n    set %d: %s", i, describeSet([]byte(r.Text())))
	}
	for r.Len() > 0 && r.Err() == nil {
		text += describeBatch(r)
	}
	return text
}

func describeBatch(r *codec.Reader) string {
	var b wire.Batch
	b.ReadHeader(r)
	var sets []uint64
	for range r.Number(0, uint64(r.Len())) {
		sets = append(sets, r.Uvarint())
	}
	text := fmt.Sprintf("\n    batch %s, whose policies have the sets %v", describeFields(b), sets)
	r.Uvarint() // the number of operations
	for i, rest := 0, []byte(r.Text()); len(rest) > 0; i++ {
		op, after, err := wire.CutOp(rest)
		if err != nil {
			return fmt.Sprintf("%s\n      %v: %x", text, err, rest)
		}
		text += fmt.Sprintf("\n      %d: %s", i, describeOp(op))
		rest = after
	}
	return text
}
