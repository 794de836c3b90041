package wire

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// HoldID identifies a hold: a reservation, a permit or a lease. The node or client that sends the
// operation chooses the id, so it can retry if a reply is lost.
//
// The first two bytes are the slot of the hold's key, big-endian. Later operations on the hold use
// them to find its shard. The other 14 bytes are random. If the policy has a pool, nodes change the slot,
// so use the id in the result.
type HoldID [16]byte

// NewHoldID returns the id of a hold on key.
func NewHoldID(key string, random [14]byte) (id HoldID) {
	binary.BigEndian.PutUint16(id[:], api.Slot(key))
	copy(id[2:], random[:])
	return id
}

// RandomHoldID returns an id that can't be guessed: anyone who knows it can end the hold.
func RandomHoldID(key string) HoldID {
	var random [14]byte
	rand.Read(random[:]) // never fails
	return NewHoldID(key, random)
}

// WithSlot returns a copy of the id with the given slot.
func (id HoldID) WithSlot(slot uint16) HoldID {
	binary.BigEndian.PutUint16(id[:], slot)
	return id
}

// Slot returns the slot of the hold's key. Only values below [api.Slots] are valid.
func (id HoldID) Slot() uint16 { return binary.BigEndian.Uint16(id[:]) }

// In text, an id is a prefix and 32 hexadecimal digits.
const (
	reservationPrefix = "rsv_"
	permitPrefix      = "pmt_"
)

// Reservation returns the id of a reservation as text, such as "rsv_01f3…".
func (id HoldID) Reservation() string { return reservationPrefix + hex.EncodeToString(id[:]) }

// Permit returns the id of a permit as text, such as "pmt_01f3…".
func (id HoldID) Permit() string { return permitPrefix + hex.EncodeToString(id[:]) }

// ParseReservation parses the id of a reservation. Errors are [api.InvalidRequest] problems.
func ParseReservation(s string) (HoldID, error) {
	return parseHoldID("reservation", reservationPrefix, s)
}

// ParsePermit parses the id of a permit. Errors are [api.InvalidRequest] problems.
func ParsePermit(s string) (HoldID, error) { return parseHoldID("permit", permitPrefix, s) }

func parseHoldID(what, prefix, s string) (id HoldID, err error) {
	digits, ok := strings.CutPrefix(s, prefix)
	raw, err := hex.DecodeString(digits)
	wellFormed := ok && err == nil && len(raw) == len(id) && strings.ToLower(digits) == digits
	if !wellFormed || HoldID(raw).Slot() >= api.Slots {
		return id, invalidf("invalid %s id %.80q; it must be %s and 32 lowercase hex digits", what, s, prefix)
	}
	return HoldID(raw), nil
}

// LateReports is how long a shard still counts the report of an expired lease as usage; see [Op.WantsReceipt].
const LateReports = time.Hour

// HoldArgs contains the arguments of an operation that creates or changes a hold.
type HoldArgs struct {
	ID             HoldID
	TTLMS          int64 // for a new or renewed hold: from now, 1 to [api.MaxTTL]
	CancelOnExpiry bool  // for a Reserve: if it expires, return its tokens instead of keeping the charge
	Need           int64 // for a Lease: fewest tokens that are useful, 1 to the cost

	// NoPermit makes a Reserve fail under a concurrency limit, where it would otherwise count as a permit.
	// Nothing sends this any more, but logs in format 1 may contain it.
	NoPermit bool
}

// Flags in the encoding of a Reserve.
const (
	holdCancelOnExpiry = 1
	holdIsPermit       = 2
)

// appendHold appends the encoding of op.Hold.
func appendHold(dst []byte, op *Op) []byte {
	h := op.Hold
	if h == nil { // Check rejects this
		h = new(HoldArgs)
	}
	dst = append(dst, h.ID[:]...)
	if op.Kind.setsTTL() {
		dst = binary.AppendUvarint(dst, uint64(h.TTLMS))
	}
	switch op.Kind {
	case Reserve:
		flags := codec.FlagIf(h.CancelOnExpiry, holdCancelOnExpiry) | codec.FlagIf(!h.NoPermit, holdIsPermit)
		dst = binary.AppendUvarint(dst, uint64(flags))
	case Lease:
		dst = binary.AppendUvarint(dst, uint64(h.Need))
	}
	return dst
}

// readHold decodes what appendHold wrote.
func readHold(r *codec.Reader, kind Kind) *HoldArgs {
	h := new(HoldArgs)
	copy(h.ID[:], r.Bytes(16))
	if kind.setsTTL() {
		h.TTLMS = r.Number(0, maxNumber)
	}
	switch kind {
	case Reserve:
		flags := r.Number(0, holdCancelOnExpiry|holdIsPermit)
		h.CancelOnExpiry = flags&holdCancelOnExpiry != 0
		h.NoPermit = flags&holdIsPermit == 0
	case Lease:
		h.Need = r.Number(0, maxNumber)
	}
	return h
}

// checkHold returns a problem if op.Hold is invalid.
func (op *Op) checkHold() error {
	switch h := op.Hold; {
	case h == nil:
		return invalidf("a %s must have a hold id", op.Kind)
	case h.ID.Slot() >= api.Slots:
		return invalidf("the hold id has slot %d; the highest slot is %d", h.ID.Slot(), api.Slots-1)
	case op.Kind.setsTTL() && (h.TTLMS < 1 || h.TTLMS > api.MaxTTL):
		return invalidf("ttl is %d ms; it must be 1ms to 24h", h.TTLMS)
	case op.Kind == Lease && (h.Need < 1 || h.Need > op.Cost):
		return invalidf("a lease of up to %d tokens needs %d; it must need 1 to %d", op.Cost, h.Need, op.Cost)
	case op.Kind == Lease && op.RequestID != "":
		return invalidf("a lease can't have a request_id; retry it with the same hold id")
	}
	return nil
}

// checkActionOnHold checks an operation that acts on an existing hold.
func (op *Op) checkActionOnHold() error {
	switch {
	case op.Key != "" || op.RequestID != "":
		return invalidf("a %s can't have a key or a request_id", op.Kind)
	case op.Costs != "" && op.Cost != 0:
		return invalidf("a commit has either cost or costs, not both")
	case op.Kind == CommitHold && (op.Cost < 0 || op.Cost > api.MaxCost):
		return invalidf("cost is %d; it must be 0 to %d", op.Cost, api.MaxCost)
	}
	return op.checkHold()
}

// HoldResult is the result of creating or settling a hold.
type HoldResult struct {
	ID HoldID // for StatusHeld and StatusLeased

	Granted int64 // for StatusLeased: tokens that the holder can spend

	// For StatusSettled: Committed is the final cost of the reservation or lease. It is the
	// amount reserved, minus Refunded, plus Charged. For a key with meters, it is the cost that the caller stated.
	Committed, Refunded, Charged int64
}

func appendHoldResult(dst []byte, r *Result) []byte {
	h := r.Hold
	if h == nil {
		h = new(HoldResult)
	}
	switch r.Status {
	case StatusHeld:
		return append(dst, h.ID[:]...)
	case StatusLeased:
		return binary.AppendUvarint(append(dst, h.ID[:]...), uint64(h.Granted))
	}
	for _, v := range [...]int64{h.Committed, h.Refunded, h.Charged} {
		dst = binary.AppendUvarint(dst, uint64(v))
	}
	return dst
}

// readHoldResult decodes what appendHoldResult wrote for a result with status s.
func readHoldResult(r *codec.Reader, s Status) *HoldResult {
	h := new(HoldResult)
	if s == StatusSettled {
		h.Committed, h.Refunded, h.Charged = r.Number(0, maxNumber), r.Number(0, maxNumber), r.Number(0, maxNumber)
		return h
	}
	copy(h.ID[:], r.Bytes(16))
	if s == StatusLeased {
		h.Granted = r.Number(0, maxNumber)
	}
	return h
}
