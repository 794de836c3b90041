package layout2

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/snapshot"
)

// These numbers are the same in layout 2 and in format 1. Packages fsm and catalogfsm describe format 1.
const (
	kindOps     = 1
	kindCatalog = 64

	recMeta    = 1
	recSet     = 2
	recBuckets = 3
	recSession = 5
	recHolds   = 7
)

// commandNames maps the old kinds of catalog entries to the fields of a catalogfsm.Command.
var commandNames = map[uint8]string{
	64: "init", 65: "put_policy", 66: "delete_policy", 67: "remove_member",
	68: "put_override", 69: "delete_override", 70: "expire", 71: "set_enforcement",
}

// translateCommand translates an entry of the catalog. Each command had its own kind, and the same JSON as today.
func translateCommand(entry []byte) ([]byte, error) {
	kind, timestamp, body, err := header.Open(entry)
	if err != nil {
		return nil, err
	}
	if commandNames[kind] == "" {
		return nil, fmt.Errorf("unknown kind %d", kind)
	}
	return header.Seal(fmt.Appendf(header.Begin(nil, kindCatalog), `{%q:%s}`, commandNames[kind], body), timestamp), nil
}

// shardTranslator translates the entries and the snapshot of a shard.
type shardTranslator struct {
	inexact map[string]bool // the policies for which keepWindows has failed

	// These describe the snapshot.
	wall int64 // its time of day
	sets []wire.LimitSet
}

// translateEntry translates an entry of a shard. Its layout is that of format 1, so only the sets change.
func (t *shardTranslator) translateEntry(entry []byte) ([]byte, error) {
	kind, timestamp, body, err := header.Open(entry)
	if err != nil || kind != kindOps {
		return entry, err
	}
	r := codec.NewReader(body)
	n := r.Uvarint()
	out := binary.AppendUvarint(header.Begin(make([]byte, 0, len(entry)), kind), n)
	for range n {
		set, err := t.translateSet(r.Bytes(r.Uvarint()))
		if err != nil {
			return nil, err
		}
		out = codec.AppendBytes(out, wire.AppendLimitSet(nil, &set))
	}
	return header.Seal(append(out, r.Rest()...), timestamp), r.Err()
}

func (t *shardTranslator) translateSet(encoded []byte) (wire.LimitSet, error) {
	set, _, err := wire.CutLimitSet(bytes.Clone(encoded))
	if err == nil && !keepWindows(&set) {
		t.inexact[set.Policy] = true
	}
	return set, err
}

// keepWindows changes a set's time zone so that its fixed windows stay where the old version had them. It reports
// whether that is possible.
//
// The old version counted windows from 1970-01-01, so weeks began on Thursdays. Format 1 counts from four days later.
// A zone that is ahead by whole days undoes that, so the log replays to the same counts. The next operation brings
// the policy's real zone, and the used tokens carry over as after an edit.
func keepWindows(set *wire.LimitSet) bool {
	for _, days := range []int64{0, 4, 3, 2, 1, -1, -2, -3} {
		if slices.ContainsFunc(set.Limits, func(l wire.Limit) bool { return windowsMove(l, days) }) {
			continue
		}
		if days == 0 {
			return true
		}
		zone := slices.Clone(set.Zone)
		if zone == nil {
			zone = []api.ZoneShift{{0, 0}}
		}
		for i, shift := range zone {
			zone[i] = api.ZoneShift{shift.At(), shift.Offset() + days*24*3600}
		}
		if wire.CheckZone(zone) == nil {
			set.Zone = zone
			return true
		}
	}
	return false
}

// windowsMove reports whether a limit has other windows than in the old version if its zone is ahead by some days.
func windowsMove(l wire.Limit, days int64) bool {
	switch {
	case l.Algorithm != wire.FixedWindow:
		return false
	case l.PerNS == 0: // a month
		return days != 0
	}
	return (4-days)*calendar.Day%l.PerNS != 0
}

// translateSnapshot translates a shard's snapshot. Request ids, replies and settled holds are already in format 1.
func (t *shardTranslator) translateSnapshot(old []byte) ([]byte, error) {
	in, err := snapshot.NewReader(bytes.NewReader(old))
	if err != nil {
		return nil, err
	}
	var file bytes.Buffer
	w := snapshot.NewWriter(&file, in.Header())
	err = in.Each(func(typ uint8, payload []byte) error {
		r, out := codec.NewReader(payload), []byte(nil)
		switch typ {
		case recMeta:
			out = t.translateMeta(r, in.Header().TimeNS)
		case recSet:
			set, err := t.translateSet(payload)
			if err != nil {
				return err
			}
			t.sets = append(t.sets, set)
			return w.Record(typ, wire.AppendLimitSet(nil, &set))
		case recBuckets:
			for r.Len() > 0 {
				out = t.translateBucket(out, r)
			}
		case recSession:
			out = copyUvarints(append(out, r.Bytes(16)...), r, 2)
			r.Uvarint() // the number of replies
		case recHolds:
			for r.Len() > 0 {
				out = copyUvarints(append(out, r.Bytes(17)...), r, 1)       // id, flags, set
				out = copyUvarints(codec.AppendString(out, r.Text()), r, 2) // key, cost, age
				r.Varint()                                                  // the time of day when it was made
				out = copyUvarints(out, r, 1)                               // time to live
			}
		default:
			return w.Record(typ, payload)
		}
		if err := r.End(); err != nil {
			return err
		}
		return w.Record(typ, out)
	})
	if err == nil {
		err = w.Close()
	}
	return file.Bytes(), err
}

// translateMeta drops six counts of records, and two numbers that the clock needed to change gradually.
func (t *shardTranslator) translateMeta(r *codec.Reader, timestamp uint64) []byte {
	out := copyUvarints(nil, r, 2)
	ranges := r.Uvarint()
	out = append(binary.AppendUvarint(out, ranges), r.Bytes(4*ranges)...)
	copyUvarints(nil, r, 6)
	var offset int64
	if r.Len() > 0 { // the clock was set
		offset = r.Varint()
		copyUvarints(nil, r, 2)
	}
	t.wall = int64(timestamp) + offset
	return binary.AppendVarint(out, offset)
}

// translateBucket appends the next bucket to out. The old version stored two numbers for every limit.
func (t *shardTranslator) translateBucket(out []byte, r *codec.Reader) []byte {
	number, age := r.Uvarint(), r.Uvarint()
	if number >= uint64(len(t.sets)) {
		r.Fail(codec.ErrMalformed)
		return out
	}
	set := &t.sets[number]
	out = codec.AppendString(binary.AppendUvarint(binary.AppendUvarint(out, number), age), r.Text())
	for _, l := range set.Limits {
		out = binary.AppendVarint(out, r.Varint())
		second := r.Uvarint()
		switch {
		case l.Algorithm == wire.SlidingWindow: // the previous and the next window shared a number
			out = binary.AppendUvarint(out, second>>32)
			second &= 1<<32 - 1
		case l.Algorithm == wire.FixedWindow && t.inexact[set.Policy]: // use the new window of its last change
			windows := calendar.Calendar{Length: l.PerNS, Zone: calendar.NewZone(set.Zone)}
			second = uint64(windows.Start(t.wall - int64(age)))
		}
		out = binary.AppendUvarint(out, second)
	}
	return out
}

func copyUvarints(out []byte, r *codec.Reader, n int) []byte {
	for range n {
		out = binary.AppendUvarint(out, r.Uvarint())
	}
	return out
}
