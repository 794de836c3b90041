package ledger

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// In a snapshot, the ledger is a sequence of items. Each begins with its type:
//
//	0 cursors   uvarint position of the sweep in the latest records; uvarint in the archive
//	1 label     uvarint kind; uvarint length, policy; u8 1 if pooled; uvarint length, name;
//	            varint start, end, next end, until, percent, per
//	2 latest    uvarint number of its label; uvarint length, key; 6 varints, its values.
//	            A cluster time is stored as the difference from the snapshot's timestamp
//	3 archived  the same
//	4 cursor    u8 stripe, uvarint place of the sweep in the wallets
//	5 wallet    see wallet_snapshot.go
//
// From format 5 on, the kind of a label has 16 added for a row with parts, and 32 for a brief one. A record of a row with parts
// ends with a u8, and that many further varints. There are also these types:
//
//	6 wallet    one that knows rows
//	7 cursor    like 4, for the logs of refunds
//	8 refunds   see refunds.go
//
// And from format 6 on:
//
//	9 cursor    like 4, for the queues
//	10 queue    see queue.go
//
// Labels are sorted by their bytes, and numbered from 0. Records are sorted by hash, key, label and values.
const (
	itemCursors = iota
	itemLabel
	itemLatest
	itemArchived
	itemWalletCursor
	itemWallet
	itemWalletWithRows
	itemRefundsCursor
	itemRefunds
	itemQueueCursor
	itemQueue
)

const (
	labelHasParts = 16
	labelIsBrief  = 32
)

// Capture is a frozen view of a ledger. Another goroutine may read it while the ledger changes.
type Capture struct {
	labels  labels // only byID
	shelves [2]*table.Capture
	cursors [2]uint64
	wallets objectStoreCapture[Wallet, *Wallet]
	refunds objectStoreCapture[refundLog, *refundLog]
	queues  objectStoreCapture[Queue, *Queue]
}

// Capture freezes the ledger until [Capture.Release], which needs the same lock.
func (l *Ledger) Capture() *Capture {
	return &Capture{
		labels{byID: slices.Clone(l.labels.byID)},
		[2]*table.Capture{l.latest.Capture(), l.archive.Capture()}, [2]uint64{l.latest.cursor, l.archive.cursor},
		l.wallets.capture(), l.refunds.capture(), l.queues.capture(),
	}
}

// Release ends the capture.
func (c *Capture) Release() {
	c.shelves[0].Release()
	c.shelves[1].Release()
}

// Write passes each item to write, which must copy it. now is the snapshot's timestamp.
func (c *Capture) Write(now uint64, write func(item []byte)) error {
	item := binary.AppendUvarint(binary.AppendUvarint([]byte{itemCursors}, c.cursors[0]), c.cursors[1])
	write(item)
	c.wallets.write(itemWalletCursor, write)
	if !c.refunds.isUnused() {
		c.refunds.write(itemRefundsCursor, write)
	}
	if !c.queues.isUnused() {
		c.queues.write(itemQueueCursor, write)
	}
	numbers := c.writeLabels(write)
	type entry struct {
		hash   uint64
		number int
		label  *label
		table.Record
	}
	valuesToWrite := func(e entry) values {
		v := valuesOf(e.Record)
		if e.label.usesClusterTime() {
			v[0] -= int64(now)
		}
		return v
	}
	var entries []entry
	for i, s := range c.shelves {
		written := 0
		for _, stripe := range s.Stripes {
			entries = entries[:0]
			for r := range stripe.Records {
				if lab := c.labels.get(r.SetID()); lab != nil {
					entries = append(entries, entry{lab.Key(r.Key()).Hash, numbers[r.SetID()], lab, r})
				}
			}
			slices.SortFunc(entries, func(a, b entry) int {
				if a.hash != b.hash {
					return cmp.Compare(a.hash, b.hash)
				}
				if order := cmp.Or(strings.Compare(a.Key(), b.Key()), a.number-b.number); order != 0 {
					return order
				}
				x, y := valuesToWrite(a), valuesToWrite(b)
				return slices.Compare(x[:], y[:])
			})
			for _, e := range entries {
				item = binary.AppendUvarint(append(item[:0], byte(itemLatest+i)), uint64(e.number))
				v := valuesToWrite(e)
				item = v.appendTo(codec.AppendString(item, e.Key()), e.label.hasParts)
				write(item)
			}
			written += len(entries)
		}
		if written != s.Len {
			return fmt.Errorf("%d of %d records of the ledger are damaged", s.Len-written, s.Len)
		}
	}
	return nil
}

// writeLabels returns the number of each label, by id.
func (c *Capture) writeLabels(write func([]byte)) (numbers []int) {
	items := make([][]byte, len(c.labels.byID))
	var ids []int
	for id, lab := range c.labels.byID {
		if lab != nil {
			kind := byte(lab.kind) | codec.FlagIf(lab.hasParts, labelHasParts) | codec.FlagIf(lab.isBrief, labelIsBrief)
			item := binary.AppendUvarint([]byte{itemLabel}, uint64(kind))
			item = append(codec.AppendString(item, lab.Policy), codec.FlagIf(lab.Pooled, 1))
			item = codec.AppendString(item, lab.name)
			items[id] = appendVarints(item, lab.Start, lab.End, lab.NextEnd, lab.Until, lab.percent, lab.per)
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b int) int { return bytes.Compare(items[a], items[b]) })
	numbers = make([]int, len(items))
	for n, id := range ids {
		numbers[id] = n
		write(items[id])
	}
	return numbers
}

func (v *values) appendTo(dst []byte, hasParts bool) []byte {
	dst = appendVarints(dst, v[:1+wordsPerRecord]...)
	if !hasParts {
		return dst
	}
	further := v[1+wordsPerRecord : 1+v.words()]
	return appendVarints(append(dst, byte(len(further))), further...)
}

func (v *values) readFurther(r *codec.Reader) {
	further := v[1+wordsPerRecord:]
	for i := range r.Number(0, uint64(len(further))) {
		further[i] = r.Varint()
	}
}

func appendVarints(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendVarint(dst, n)
	}
	return dst
}

// Reader adds the items of one snapshot, or of one chunk of a backup, to a ledger. Call [Ledger.Flush] after the last one.
type Reader struct {
	Ledger *Ledger
	Format uint8  // of the file
	Now    uint64 // the cluster time that stands for the snapshot's timestamp
	Merge  bool   // it reads a chunk, so the ledger may have the same keys' rows already

	labels []loadedLabel
}

// loadedLabel is a label with what would be slow to find again for each of its records.
type loadedLabel struct {
	label
	policyHash uint64
	id         uint32
	isUsed     bool // a staged record has it, so id stays valid
}

// ReadItem reads one item. A backup can be forged, so it rejects what could stop a replica.
func (lr *Reader) ReadItem(r *codec.Reader) {
	l, typ, hasPostings := lr.Ledger, r.Byte(), formats.Postings.In(lr.Format)
	if typ > itemWallet && !hasPostings || typ > itemRefunds && !formats.Turns.In(lr.Format) {
		r.Fail(codec.ErrMalformed)
		return
	}
	switch typ {
	case itemCursors:
		latest, archive := r.Number(0, 1<<table.HashBits-1), r.Number(0, 1<<table.HashBits-1)
		if !lr.Merge {
			l.latest.cursor, l.archive.cursor = uint64(latest), uint64(archive)
		}
	case itemWalletCursor:
		l.wallets.readCursor(r, lr.Merge)
	case itemRefundsCursor:
		l.refunds.readCursor(r, lr.Merge)
	case itemQueueCursor:
		l.queues.readCursor(r, lr.Merge)
	case itemQueue:
		l.readQueue(r)
	case itemWallet, itemWalletWithRows:
		l.readWallet(r, typ == itemWalletWithRows)
	case itemRefunds:
		l.readRefunds(r)
	case itemLabel:
		how := r.Number(0, labelHasParts|labelIsBrief)
		lab := label{kind: kind(how % labelHasParts), hasParts: how&labelHasParts != 0, isBrief: how&labelIsBrief != 0}
		isKnown := lab.kind <= kindSalvaged || lab.kind == kindPause && formats.Pauses.In(lr.Format)
		if !isKnown || how >= labelHasParts && (lab.kind != kindRow || !hasPostings) {
			r.Fail(codec.ErrMalformed)
		}
		lab.Policy, lab.Pooled, lab.name = string(r.Bytes(r.Uvarint())), r.Byte() != 0, string(r.Bytes(r.Uvarint()))
		lab.Window = meter.Window{Start: r.Varint(), End: r.Varint(), NextEnd: r.Varint(), Until: r.Varint()}
		lab.percent, lab.per = r.Varint(), r.Varint()
		if lab.kind == kindRow && (lab.Start > lab.End || lab.End > calendar.MaxTime+1 || lab.Until <= 0) {
			r.Fail(codec.ErrMalformed)
		}
		lr.labels = append(lr.labels, loadedLabel{label: lab, policyHash: table.HashOfPolicy(lab.Policy)})
	case itemLatest, itemArchived:
		number, key := r.Uvarint(), r.Text()
		v := values{r.Varint(), r.Varint(), r.Varint(), r.Varint(), r.Varint(), r.Varint()}
		if r.Err() != nil || number >= uint64(len(lr.labels)) || key == "" || len(key) > api.MaxKey {
			r.Fail(codec.ErrMalformed)
			return
		}
		lab := &lr.labels[number]
		if lab.hasParts {
			v.readFurther(r)
		}
		if lab.usesClusterTime() {
			v[0] = max(0, v[0]+int64(lr.Now))
		}
		lr.load(typ == itemArchived, lab, key, &v)
	default:
		r.Fail(codec.ErrMalformed)
	}
}

// load adds a record.
func (lr *Reader) load(archived bool, lab *loadedLabel, key string, v *values) {
	l := lr.Ledger
	switch {
	case lr.Merge && lab.kind == kindRow && isSharedName(key):
		if !lab.hasParts {
			v[rowOldFromCredits] = 0
		}
		l.addRow(lab.label, "", *v)
		return
	case lab.isUsed:
		l.labels.refs[lab.id]++
	default:
		lab.id, lab.isUsed = l.ref(lab.label), true
	}
	l.stage(archived, table.Hash(lab.policyHash, api.Hash(key)), key, lab.id, v)
}

// stage adds a record with [table.Table.Stage]. The caller has counted its use of the label.
func (l *Ledger) stage(archived bool, hash uint64, key string, labelID uint32, v *values) {
	s := &l.latest
	if archived {
		s = &l.archive
	}
	stored := s.Stage(hash, key, v.words())
	v.store(stored, labelID)
	l.countRecord(l.labels.byID[labelID], stored, 1)
}

// Flush lets lookups find the records that a [Reader] or [Ledger.CopyTo] has added.
func (l *Ledger) Flush() {
	l.latest.Flush()
	l.archive.Flush()
}

// CopyTo copies each record to the ledger that choose returns for it, and then calls copied. The key of the rows that
// many keys share is "".
func (l *Ledger) CopyTo(choose func(a Account, key string) *Ledger, copied func() error) error {
	for _, s := range [...]*shelf{&l.latest, &l.archive} {
		for stripe := range table.Stripes {
			for r := range s.Stripe(stripe).Records {
				lab := l.labels.get(r.SetID())
				if lab == nil {
					continue
				}
				to := choose(lab.Account, keyOf(r.Key()))
				to.stage(s == &l.archive, lab.Key(r.Key()).Hash, r.Key(), to.ref(*lab), new(valuesOf(r)))
				if err := copied(); err != nil {
					return err
				}
			}
		}
	}
	copyItem := func(k Key, item []byte) error {
		to := Reader{Ledger: choose(k.Account, k.Name), Format: formats.Postings.Since()}
		to.ReadItem(codec.NewReader(item))
		return copied()
	}
	if err := l.wallets.eachItem(copyItem); err != nil {
		return err
	}
	return l.refunds.eachItem(copyItem)
}
