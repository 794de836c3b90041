package fsm

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/snapshot"
)

var recordFormat = flag.Bool("record-format", false, "record the missing logs of a format that is not released")

// releasedFormat is the newest format of the latest release.
const releasedFormat = 13

// The records of a recorded log.
const (
	recordedEntry    = 1
	recordedReplies  = 2 // to the previous entry
	recordedSnapshot = 3 // after the previous entry
)

// recordedLogs lists the files in testdata. A name has the format that the log ends in, and format is the one it
// starts in. fill is used only to create a missing file; it has changed over time, so it would not reproduce the
// older ones.
var recordedLogs = map[string]struct {
	format uint8
	fill   func(*recorder)
}{
	"format1.bin":          {1, recordRandomEntries}, // takes, holds, leases, sessions and policy edits
	"format1_budgets.bin":  {1, recordRandomEntries}, // also costs per limit, warnings, overdrawing and renewals
	"format1_restore.bin":  {1, recordRestores},
	"format2.bin":          {2, recordRandomEntries},
	"format2_restore.bin":  {2, recordRestores},
	"format3.bin":          {3, recordRandomEntries},
	"format3_restore.bin":  {3, recordRestores},
	"format3_upgrade.bin":  {2, recordUpgrade},
	"format4.bin":          {4, recordRandomEntries},
	"format4_credits.bin":  {4, recordCredits},
	"format4_fork.bin":     {4, recordFork},
	"format4_restore.bin":  {4, recordRestores},
	"format4_upgrade.bin":  {3, recordUpgrade},
	"format5.bin":          {5, recordRandomEntries},
	"format5_credits.bin":  {5, recordCredits},
	"format5_fork.bin":     {5, recordFork},
	"format5_restore.bin":  {5, recordRestores},
	"format5_upgrade.bin":  {4, recordUpgradeOfCredits},
	"format6.bin":          {6, recordRandomEntries},
	"format6_credits.bin":  {6, recordCredits},
	"format6_until.bin":    {6, recordUntil},
	"format6_turns.bin":    {6, recordTurns},
	"format6_upgrade.bin":  {5, recordUpgrade},
	"format7.bin":          {7, recordRandomEntries},
	"format7_turns.bin":    {7, recordTurns},
	"format7_upgrade.bin":  {6, recordUpgrade},
	"format8.bin":          {8, recordRandomEntries},
	"format8_restore.bin":  {8, recordRestores},
	"format8_turns.bin":    {8, recordTurns},
	"format8_upgrade.bin":  {7, recordUpgrade},
	"format9.bin":          {9, recordRandomEntries},
	"format9_ends.bin":     {9, recordWindowEnds},
	"format9_upgrade.bin":  {8, recordUpgrade},
	"format10.bin":         {10, recordRandomEntries},
	"format10_upgrade.bin": {9, recordUpgrade},
	"format11.bin":         {11, recordRandomEntries},
	"format11_upgrade.bin": {10, recordUpgrade},
	"format12.bin":         {12, recordRandomEntries},
	"format12_days.bin":    {11, recordLateDays},
	"format12_upgrade.bin": {11, recordUpgrade},
	"format13.bin":         {13, recordRandomEntries},
	"format13_months.bin":  {12, recordFullMonths},
	"format13_upgrade.bin": {12, recordUpgrade},
}

// During an upgrade, two versions apply the same log. They must return the same bytes, and read each other's
// snapshots.
func TestFormatsNeverChange(t *testing.T) {
	for name, log := range recordedLogs {
		t.Run(name, func(t *testing.T) {
			path := "testdata/" + name
			if _, err := os.Stat(path); *recordFormat && errors.Is(err, os.ErrNotExist) {
				recordLog(t, path, log.format, log.fill)
			}
			replayLog(t, path, log.format)
		})
	}
}

func TestTheRecordedLogsHaveEveryKindOfEntryAndRecord(t *testing.T) {
	kinds, types := map[uint8]bool{}, map[uint8]bool{}
	for name := range recordedLogs {
		for _, rec := range readRecords(must(os.ReadFile("testdata/" + name))) {
			switch rec.typ {
			case recordedEntry:
				kind, _, _, err := header.Open(rec.payload)
				testutil.Must(t, err)
				kinds[kind] = true
			case recordedSnapshot:
				for _, inner := range readRecords(rec.payload) {
					types[inner.typ] = true
				}
			}
		}
	}
	testutil.Equal(t, "kinds of entries", len(kinds), kindSecret)
	testutil.Equal(t, "types of snapshot records", len(types), recFormat13Set-1) // recClosed needs a full memory
}

func TestAnEntryOfFormat7CannotUseFormat8(t *testing.T) {
	firstUse := policy.NewSet(wire.LimitSet{Policy: "p", Limits: []wire.Limit{
		{Name: "a", Algorithm: wire.FirstUseWindow, Rate: 1, PerNS: day, Burst: 1},
	}})
	sync := wire.Op{Kind: wire.Sync, Key: "k", Cost: 2, Costs: wire.NewCosts(map[string]int64{"a": 1})}
	for _, entry := range [][]byte{
		entryOf(0, batchOf(take("k", 1)), firstUse), entryOf(0, batchOf(sync), testSet("p", 1, 1, day, 5)),
	} {
		header.SetFormat(entry, 7)
		_, err := newRigInFormat(t, 7, Options{}).m.Apply(2, entry)
		testutil.Contains(t, "the error", fmt.Sprint(err), "needs", "format")
	}
}

func replayLog(t *testing.T, path string, format uint8) {
	r := &rig{t: t, m: New(testShard, Options{})}
	r.apply(ownAllSlots(format))
	for _, rec := range readRecords(must(os.ReadFile(path))) {
		switch rec.typ {
		case recordedEntry:
			r.apply(rec.payload)
		case recordedReplies:
			r.wantReplies(rec.payload)
		case recordedSnapshot:
			r.wantSnapshot(rec.payload)
			testutil.Must(t, r.m.LoadSnapshot(bytes.NewReader(rec.payload)))
		}
	}
}

// wantReplies stops the test unless the replies to the last entry add up to recorded.
func (r *rig) wantReplies(recorded []byte) {
	for i, got := range r.last.Replies {
		want := firstReply(recorded)
		if !bytes.Equal(got, want) {
			r.t.Fatalf("entry %d, batch %d: the reply is\n%sbut was recorded as\n%s%s", r.index, i,
				formatReply(decodeReply(got)), formatReply(decodeReply(want)), firstDifference(got, want))
		}
		recorded = recorded[len(want):]
	}
	if len(recorded) > 0 {
		r.t.Fatalf("entry %d has %d replies, but more were recorded", r.index, len(r.last.Replies))
	}
}

// firstReply returns the reply at the start of b, or nil. A reply doesn't contain its length.
func firstReply(b []byte) []byte {
	for n := range len(b) + 1 {
		if _, err := wire.DecodeReply(b[:n]); err == nil {
			return b[:n]
		}
	}
	return nil
}

// wantSnapshot stops the test unless the machine's snapshot is equal to recorded.
func (r *rig) wantSnapshot(recorded []byte) {
	file := takeSnapshot(r.t, r.m)
	got, want := readRecords(file), readRecords(recorded)
	for i := range min(len(got), len(want)) {
		if g, w := got[i], want[i]; g.typ != w.typ || !bytes.Equal(g.payload, w.payload) {
			r.t.Fatalf("record %d of the snapshot after entry %d has changed. "+
				"Its type is %d and was %d; see snapshot_write.go.\n%s",
				i, r.index, g.typ, w.typ, firstDifference(g.payload, w.payload))
		}
	}
	if !bytes.Equal(file, recorded) {
		r.t.Fatalf("the snapshot after entry %d has changed. It has %d records and had %d.\n%s",
			r.index, len(got), len(want), firstDifference(file, recorded))
	}
}

// firstDifference shows got and want around the first byte in which they differ.
func firstDifference(got, want []byte) string {
	i := 0
	for i < min(len(got), len(want)) && got[i] == want[i] {
		i++
	}
	from := max(0, i-24)
	return fmt.Sprintf("byte %d differs; from byte %d:\n got %.48q\nwant %.48q", i, from, got[from:], want[from:])
}

type record struct {
	typ     uint8
	payload []byte
}

// readRecords returns the records of a snapshot or a recorded log.
func readRecords(file []byte) (all []record) {
	in := must(snapshot.NewReader(bytes.NewReader(file)))
	for {
		typ, payload, err := in.Next()
		if err == io.EOF {
			return all
		}
		all = append(all, record{typ, bytes.Clone(must(payload, err))})
	}
}

// recorder applies entries, and writes them to a log with their results.
type recorder struct {
	*rig
	out *snapshot.Writer
}

func (r *recorder) add(entries ...[]byte) {
	for _, entry := range entries {
		r.out.Record(recordedEntry, entry)
		r.out.Record(recordedReplies, bytes.Join(r.apply(entry), nil))
	}
}

func (r *recorder) addSnapshot() { r.out.Record(recordedSnapshot, takeSnapshot(r.t, r.m)) }

func recordLog(t *testing.T, path string, format uint8, fill func(*recorder)) {
	var last uint8
	must(fmt.Sscanf(path, "testdata/format%d", &last))
	if last <= releasedFormat {
		t.Fatalf("cannot record %s: format %d is released, so it must not change. "+
			"Restore the file from git, and add a new format.", path, last)
	}
	var file bytes.Buffer
	r := &recorder{&rig{t: t, m: New(testShard, Options{})}, snapshot.NewWriter(&file, snapshot.Header{})}
	r.apply(ownAllSlots(format))
	if format >= 5 {
		r.add(EncodeSecret(0, wire.Secret{1}))
	}
	fill(r)
	testutil.Must(t, errors.Join(r.out.Close(), os.WriteFile(path, file.Bytes(), 0o644)))
}

func recordRandomEntries(r *recorder) {
	l := newLogMaker(1, 8)
	l.format3, l.format5 = r.m.store.Format >= 3, r.m.store.Format >= 5
	l.format8, l.format9 = r.m.store.Format >= 8, r.m.store.Format >= 9
	for range 10 { // only edited policies have warnings
		l.editPolicy()
	}
	for i := range 400 {
		r.add(l.entry())
		if i%100 == 99 {
			r.addSnapshot()
		}
	}
	both, one := testSet("parks", 1, 1, day, 5, 1, day, 5), testSet("parks", 1, 1, day, 5)
	r.add(ownAllSlots(r.m.store.Format), EncodeMemoryLimit(l.now, 0), EncodePurge(l.now, "p1", l.revision))
	for _, set := range []*policy.Set{both, one, both} {
		r.add(entryOf(l.now, batchOf(take("k", 2)), set))
		r.addSnapshot()
	}
	if r.m.store.Format >= 5 {
		recordMovedDays(r, l.now)
	}
}

// recordUpgrade switches to the newest format while buckets and holds have the old one.
func recordUpgrade(r *recorder) {
	l := newLogMaker(3, 40)
	l.format3, l.format4 = r.m.store.Format >= 3, false
	for range 10 {
		l.editPolicy()
	}
	for i := range 200 {
		entry := l.entry()
		if i >= 100 {
			header.SetFormat(entry, header.Newest)
			l.format3, l.format4, l.format8 = true, true, true
		}
		r.add(entry)
		if i == 99 || i == 101 || i == 199 {
			r.addSnapshot()
		}
	}
}

// recordRestores restores a backup of two shards into one, among restores that must have no effect.
func recordRestores(r *recorder) {
	l := newLogMaker(2, 8)
	l.format3 = r.m.store.Format >= 3
	for range 10 {
		l.editPolicy()
	}
	batch := func() []byte {
		l.now += second / 100
		b, sets := l.batch()
		return entryOf(l.now, b, sets...)
	}
	// The backup has a bucket in each algorithm, a reservation and overflow buckets that both shards share.
	windows := policy.NewSet(wire.LimitSet{Policy: "windows", Revision: 1, MaxKeys: 1, Limits: []wire.Limit{
		{Name: "bucket", Rate: 10, PerNS: day, Burst: 10},
		{Name: "fixed", Algorithm: wire.FixedWindow, Rate: 10, PerNS: day, Burst: 10, Keep: 2},
		{Name: "sliding", Algorithm: wire.SlidingWindow, Rate: 10, PerNS: day, Burst: 10},
		{Name: "first", Algorithm: wire.FirstUseWindow, Rate: 10, PerNS: 2 * day, Burst: 10},
	}})
	saved := zoneRulesFrom.UnixNano()
	var chunks [][]byte
	for shard := range 2 {
		old, key := newRig(r.t), fmt.Sprint("k", shard)
		old.apply(EncodeSecret(0, wire.Secret{2}))
		old.apply(EncodeClock(l.now, saved))
		for range 30 {
			old.apply(batch())
		}
		old.applyOp(l.now, windows, holdOp(wire.Reserve, key, 1, 3))
		old.applyOp(l.now, windows, take("overflows", int64(4-shard)))
		collect := func(_ uint32, chunk []byte) error { chunks = append(chunks, chunk); return nil }
		testutil.Must(r.t, old.m.Split(must(api.EvenSlotMap(1).Table()), collect))
	}
	l.now += 100 * second
	chunk := func(id uint64, number int) []byte {
		return EncodeRestoreChunk(l.now, id, number, [][]byte{nil, chunks[0], chunks[1]}[number])
	}

	r.add(EncodeClock(l.now, saved+day), batch(), batch())
	r.add(chunk(3, 0), chunk(3, 1), EncodeRestoreEnd(l.now, 3, false)) // abandoned
	r.addSnapshot()
	r.add(chunk(4, 0), chunk(4, 1), chunk(5, 0))                      // replaced by a newer one
	r.add(chunk(5, 2), chunk(5, 1), chunk(5, 1), chunk(5, 0))         // out of order, and repeated
	r.add(chunk(4, 0), chunk(4, 2), EncodeRestoreEnd(l.now, 4, true)) // too late
	r.addSnapshot()
	r.add(batch(), chunk(5, 2), EncodeRestoreEnd(l.now, 5, true))
	r.addSnapshot()
	r.add(chunk(5, 0), EncodeRestoreEnd(l.now, 5, true)) // already finished
	r.add(entryOf(l.now, batchOf(take("k0", 1), take("overflows", 1)), windows))
	r.add(entryOf(l.now, batchOf(holdOp(wire.CancelReservation, "k0", 1, 0), peek("k0")), windows))
	for range 20 {
		r.add(batch())
	}
	r.addSnapshot()
}

func recordFork(r *recorder) {
	l := newLogMaker(4, 8)
	l.format3 = true
	for range 10 {
		l.editPolicy()
	}
	for range 100 {
		r.add(l.entry())
	}
	few := policy.NewSet(wire.LimitSet{Policy: "few", Revision: 1, MaxKeys: 1, Limits: []wire.Limit{
		{Name: "l", Rate: 10, PerNS: day, Burst: 10},
	}})
	r.add(ownAllSlots(r.m.store.Format), entryOf(l.now, takesOf(9, 1, func(i int) string { return fmt.Sprint("{tag}", i) }), few))
	fork := Fork{Version: 2, Child: 9, From: 1024, To: 3071, MemoryLimit: 1 << 30, Founders: []string{"n1#0a n1:9101"}}
	for range 2 { // the second has no effect
		r.add(EncodeFork(l.now, fork))
		r.addSnapshot()
		for range 20 {
			b, sets := l.batch()
			r.add(entryOf(l.now, b, sets...))
			if b.Recall = true; r.m.store.Format >= 5 {
				r.add(entryOf(l.now, b, sets...))
			}
		}
	}
}

func recordCredits(r *recorder) {
	s := newCustomers(1)
	r.add(EncodeWebhook(0, 1, 7))
	for i := range 400 {
		s.step(func(entry []byte) []byte { r.add(entry); return r.last.Replies[0] })
		if i%100 == 99 {
			r.add(EncodeAcks(s.now, []Ack{{waitingIn(r.m)[0].ID(), i > 200}}))
			r.addSnapshot()
		}
	}
}

// recordUpgradeOfCredits switches to the newest format while there are grants, debts, reservations and receipts. Later, the
// organizations get overage.
func recordUpgradeOfCredits(r *recorder) {
	s := newCustomers(2)
	for i := range 400 {
		switch i {
		case 150:
			r.add(ownAllSlots(header.Newest), EncodeSecret(s.now, wire.Secret{1}))
		case 330:
			edited := s.org.Clone()
			edited.Revision, edited.Limits[0].Overage = 2, true
			s.org = policy.NewSet(*edited)
		}
		s.step(func(entry []byte) []byte { r.add(entry); return r.last.Replies[0] })
		if i == 149 || i == 152 || i%100 == 99 {
			r.addSnapshot()
		}
	}
}

// recordUntil lets a plan end with its window, while the key has a debt.
func recordUntil(r *recorder) {
	plan := func(rate int64) wire.LimitSet {
		window := wire.Limit{Name: "w", Algorithm: wire.FixedWindow, Rate: rate, Burst: rate, PerNS: day, Keep: 2}
		return wire.LimitSet{Policy: "until", Limits: []wire.Limit{window}}
	}
	r.add(EncodeClock(0, day))
	paid := plan(100)
	paid.Revision, paid.Until, paid.Next = 1, 2*day, string(policy.NewSet(plan(10)).Encoded)
	for _, now := range []uint64{0, day - 1, day, 2 * day} {
		r.add(entryOf(now, batchOf(wire.Op{Kind: wire.Take, Key: "k", Cost: 60, Overdraw: true, WantsReceipt: true}), policy.NewSet(paid)))
		r.addSnapshot()
	}
}

// recordMovedDays moves a billing day until two earlier windows count, and lets them end. A plan then begins a new period.
func recordMovedDays(r *recorder, now uint64) {
	r.add(EncodeClock(now, time.Date(2027, time.March, 10, 12, 0, 0, 0, time.UTC).UnixNano()))
	for i, step := range []struct {
		days     uint64 // that pass before it
		startsOn uint8
		isOfPlan bool
	}{{0, 1, false}, {0, 17, true}, {0, 5, false}, {0, 12, false}, {8, 12, false}, {15, 12, false}, {0, 2, true}} {
		now += step.days*day + second
		month := wire.Limit{Name: "m", Algorithm: wire.FixedWindow, Rate: 99, Burst: 99, Keep: 2, StartsOn: step.startsOn}
		set := wire.LimitSet{Policy: "moves", Revision: uint64(1 + i), Limits: []wire.Limit{month}, HasPlansDay: step.isOfPlan}
		r.add(entryOf(now, batchOf(take("k", int64(1+i))), policy.NewSet(set)))
		r.addSnapshot()
	}
}

// recordLateDays moves billing days to each of the last five days, before and after an upgrade.
func recordLateDays(r *recorder) {
	r.add(EncodeClock(0, time.Date(2027, time.March, 20, 12, 0, 0, 0, time.UTC).UnixNano()))
	var now uint64
	for _, format := range []uint8{11, 12} {
		for late := range uint8(5) {
			key := fmt.Sprint(format, "-", late)
			for i, startsOn := range []uint8{1, 20 - late} {
				month := wire.Limit{
					Name: "m", Algorithm: wire.FixedWindow, Rate: 99, Burst: 99, Keep: 2, StartsOn: startsOn, WarnAt: 50,
				}
				set := wire.LimitSet{
					Policy: "p", Revision: uint64(1 + i), Limits: []wire.Limit{month}, HasPlansDay: true,
				}
				now += second
				entry := entryOf(now, batchOf(take(key, 60)), policy.NewSet(set))
				header.SetFormat(entry, format)
				r.add(entry)
				beginsPeriod := late == 0 || format == 12 && late <= 3
				results, _ := decodeReply(r.last.Replies[0])
				testutil.Equal(r.t, "the take of "+key+" is allowed", results[0].Allowed(&set), i == 0 || beginsPeriod)
			}
		}
		r.addSnapshot()
	}
}

// recordFullMonths moves the billing day of keys from the 1st to the 12th, on March 10. One key is next used
// before the upgrade, and the other after it.
func recordFullMonths(r *recorder) {
	r.add(EncodeClock(0, time.Date(2027, time.March, 10, 12, 0, 0, 0, time.UTC).UnixNano()))
	var now, revision uint64
	step := func(format, startsOn uint8, key string, cost int64, isAllowed bool) {
		month := wire.Limit{
			Name: "m", Algorithm: wire.FixedWindow, Rate: 99, Burst: 99, Keep: 2, StartsOn: startsOn, WarnAt: 50,
		}
		now += second
		revision++
		set := wire.LimitSet{Policy: "p", Revision: revision, Limits: []wire.Limit{month}, HasPlansDay: true}
		entry := entryOf(now, batchOf(take(key, cost)), policy.NewSet(set))
		header.SetFormat(entry, format)
		r.add(entry)
		results, _ := decodeReply(r.last.Replies[0])
		testutil.Equal(r.t, fmt.Sprint("take ", revision, " is allowed"), results[0].Allowed(&set), isAllowed)
		r.addSnapshot()
	}
	for _, key := range []string{"before", "after"} {
		step(12, 1, key, 60, true)
		step(12, 12, key, 60, false)
	}
	now += 2 * day
	step(12, 12, "before", 99, false)
	step(13, 12, "before", 99, false)
	step(13, 12, "after", 99, true)

	step(13, 14, "after", 1, false)
	now += 2 * day
	step(13, 14, "after", 99, true) // it warns again
}

// recordTurns has a pause, a queue with free turns, denials with request ids, and a sliding window with more than 128 takes.
func recordTurns(r *recorder) {
	set := policy.NewSet(wire.LimitSet{Policy: "turns", Revision: 1, Limits: []wire.Limit{
		{Name: "bucket", Rate: 500, PerNS: second, Burst: 1},
		{Name: "fixed", Algorithm: wire.FixedWindow, Rate: 200, PerNS: second, Burst: 200},
		{Name: "sliding", Algorithm: wire.SlidingWindow, Rate: 300, PerNS: 2 * second, Burst: 300},
		{Name: "first", Algorithm: wire.FirstUseWindow, Rate: 90, PerNS: 7 * second / 10, Burst: 90},
	}})
	now := uint64(second)
	do := func(op wire.Op) wire.Result {
		now += second / 10_000
		op.Key, op.WantsReceipt = "k", true
		r.add(entryOf(now, batchOf(op), set))
		results, _ := decodeReply(r.last.Replies[0])
		return results[0]
	}
	do(wire.Op{Kind: wire.Pause, PauseMS: 1500})
	var receipts []wire.Receipt
	for i := range 500 {
		receipts = append(receipts, do(wire.Op{Kind: wire.Take, Cost: 1, MaxWaitMS: 60_000}).Receipt)
		switch {
		case i%7 == 6:
			do(wire.Op{Kind: wire.Refund, Cost: 1, Receipt: receipts[i-i/7%5]})
		case i%50 == 0:
			do(wire.Op{Kind: wire.Take, Cost: 1, RequestID: "again"})
			do(wire.Op{Kind: wire.Refund, Cost: 1})
		}
		if i%125 == 124 {
			r.addSnapshot()
			now += second
		}
	}
}

// recordWindowEnds moves a key between first-use windows and a token bucket, before and after their ends.
func recordWindowEnds(r *recorder) {
	limits := []wire.Limit{
		{Name: "a", Algorithm: wire.FirstUseWindow, Rate: 9, PerNS: 5 * second, Burst: 9},
		{Name: "a", Algorithm: wire.FirstUseWindow, Rate: 20, PerNS: 8 * second, Burst: 20},
		{Name: "a", Rate: 30, PerNS: 60 * second, Burst: 30},
	}
	random, now := newLogMaker(1, 1), uint64(second)
	for revision := range uint64(200) {
		now += random.Uint64N(2 * second)
		set := policy.NewSet(wire.LimitSet{Policy: "p", Revision: revision, Limits: limits[random.IntN(3):][:1]})
		op := take("k", 1+random.Int64N(3))
		if revision%9 == 0 {
			op = wire.Op{Kind: wire.SetUsed, Key: "k", Costs: wire.NewCosts(map[string]int64{"a": random.Int64N(12)})}
		}
		r.add(entryOf(now, batchOf(op), set))
		if revision%50 == 49 {
			r.addSnapshot()
		}
	}
}
