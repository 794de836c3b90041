package fsm

import (
	"encoding/binary"
	"errors"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/snapshot"
)

// WebhookState says whether a shard keeps its warnings for delivery, and how many it has dropped.
type WebhookState struct {
	Revision uint64 // of the catalog, when the leader last copied the setting
	// Seed is 0 if the cluster has no URL. Otherwise, each leader picks a random one for the ids. A place in the log isn't
	// unique: other clusters have it too, and it can repeat after a recovery or a loss of power.
	Seed uint64

	dropped   int64
	droppedAt uint64 // the timestamp of the last drop
}

// forgetDropsAfter is a day, in nanoseconds.
const forgetDropsAfter = 24 * 3600 * 1_000_000_000

// IsOn reports whether the shard keeps new warnings.
func (w WebhookState) IsOn() bool { return w.Seed != 0 }

// Dropped returns how many warnings the shard has dropped since it last went a day without. now is cluster time.
func (w WebhookState) Dropped(now uint64) int64 {
	if now > w.droppedAt+forgetDropsAfter {
		return 0
	}
	return w.dropped
}

// Outbox returns the warnings that wait for delivery. Don't change them. The queue stays the same until the machine
// loads a snapshot.
func (m *Machine) Outbox() *outbox.Queue {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.outbox
}

// emit publishes a warning of a key with these limits. The event shares no memory with the entry.
func (m *Machine) emit(s *bucket.Set, warning api.Event) {
	m.events = append(m.events, warning)
	if m.webhook.IsOn() {
		_, slot := s.KeyHashAndSlot(warning.Key)
		m.enqueue(outbox.NewMessage(warning.Warning(), slot, m.store.Now().Wall,
			m.webhook.Seed, m.store.Index, uint64(len(m.events))))
	}
}

func (st *state) enqueue(message outbox.Message) {
	if !st.outbox.Add(message) {
		st.countDrop()
	}
}

func (st *state) countDrop() {
	if w := &st.webhook; w.IsOn() {
		w.dropped, w.droppedAt = w.Dropped(st.store.Timestamp)+1, st.store.Timestamp
	}
}

var errWebhookFormat = errors.New("webhooks need format 4")

// EncodeWebhook returns an entry that sets the fields of [WebhookState], unless the shard has a newer revision. The seed
// 0 also empties the outbox.
func EncodeWebhook(timestamp, revision, seed uint64) []byte {
	e := binary.AppendUvarint(header.Begin(nil, kindWebhook), revision)
	return header.Seal(binary.AppendUvarint(e, seed), timestamp)
}

func (st *state) applyWebhook(body []byte) error {
	if !formats.Webhooks.In(st.store.Format) {
		return errWebhookFormat
	}
	r := codec.NewReader(body)
	switch revision, seed := r.Uvarint(), r.Uvarint(); {
	case revision < st.webhook.Revision:
	case seed == 0:
		st.webhook = WebhookState{Revision: revision}
		st.outbox.Clear()
	default:
		st.webhook.Revision, st.webhook.Seed = revision, seed
	}
	return r.End()
}

// Ack removes a warning from the outbox.
type Ack struct {
	ID      outbox.ID
	Dropped bool // the leader has given up on it
}

// EncodeAcks returns the entry for some acks. It is safe to repeat.
func EncodeAcks(timestamp uint64, acks []Ack) []byte {
	e := header.Begin(nil, kindAcks)
	for _, a := range acks {
		e = append(append(e, a.ID[:]...), codec.FlagIf(a.Dropped, 1))
	}
	return header.Seal(e, timestamp)
}

func (st *state) applyAcks(body []byte) error {
	if !formats.Webhooks.In(st.store.Format) {
		return errWebhookFormat
	}
	r := codec.NewReader(body)
	for r.Len() > outbox.IDSize {
		id, dropped := outbox.ID(r.Bytes(outbox.IDSize)), r.Byte() != 0
		if st.outbox.Remove(id) && dropped {
			st.countDrop()
		}
	}
	return r.End()
}

// keepOutbox makes a restored state continue with the shard's queue, because those warnings are still owed. The
// backup's follow them.
func (sr *snapshotReader) keepOutbox(current *outbox.Queue) {
	restored := sr.state.outbox.All()
	sr.state.outbox = current
	for _, it := range restored {
		sr.state.enqueue(it.Message)
	}
	for range sr.droppedMessages {
		sr.state.countDrop()
	}
}

func (c *Capture) writeOutbox(w *snapshot.Writer) {
	if s := c.webhook; s != (WebhookState{}) {
		var record []byte
		for _, n := range [...]uint64{s.Revision, s.Seed, uint64(s.dropped), s.droppedAt} {
			record = binary.AppendUvarint(record, n)
		}
		w.Record(recWebhook, record)
	}
	out := &itemWriter{typ: recOutbox, w: w}
	for _, it := range c.outbox {
		out.buf = codec.AppendString(out.buf, string(it.Message))
		out.endItem()
	}
	out.flush()
}

func (sr *snapshotReader) readWebhook(r *codec.Reader) error {
	sr.state.webhook = WebhookState{r.Uvarint(), r.Uvarint(), int64(r.Uvarint()), r.Uvarint()}
	return r.End()
}

func (sr *snapshotReader) readMessage(r *codec.Reader) {
	message, err := outbox.ParseMessage(r.Bytes(r.Uvarint()))
	if err != nil {
		r.Fail(err)
	} else if !sr.state.outbox.Add(message) {
		sr.droppedMessages++
	}
}
