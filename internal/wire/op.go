package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// maxNumber is the largest number that is decoded into an int64.
const maxNumber = 1 << 62

// Op is one operation of a batch.
type Op struct {
	Kind        Kind
	Overdraw    bool      // for a Take: charge it even if it is denied
	WantsUsed   bool      // for a Peek: report LimitValues.Used; needs format 3
	WantsHeld   bool      // for a Peek outside the log: report Result.Held; not encoded
	AfterMS     uint32    // for such a Peek: describe the limits as time alone leaves them that much later; not encoded
	PolicyIndex int       // index into Batch.Policies; 0 if ActsOnHold
	Cost        int64     // 1 to MaxCost. A commit or a sync may cost 0. A peek treats 0 as 1
	Costs       Costs     // overrides Cost for the named limits; a commit keeps the estimate for the rest
	Key         string    // "" if ActsOnHold
	RequestID   string    // "" if there is none
	MaxWaitMS   int64     // for a Take: longest wait, 0 to [api.MaxWait]
	Hold        *HoldArgs // for the kinds that make a hold or act on one, else nil
	PauseMS     int64     // for a Pause: 1 to [api.MaxPause]
	Instance    uint64    // for a Sync: identifies the process that spent the tokens

	// The fields below need format 4; see extension.go.

	Receipt Receipt // for a Refund: undo only this take. For a Sync: count only if a restore has erased this lease
	SpentAt int64   // for a Sync: the cluster's time of day when the tokens were spent, in nanoseconds; 0 means now
	// If the key can no longer spend from memory, a Sync with SpentAt may only be recorded, and then has [StatusReset].

	SpentOverNS int64 // for a Sync: how long before SpentAt its first token was spent

	// WantsReceipt says that the sender understands extended results. If the key has credits, any result gets
	// Result.Credits, and a take gets a receipt. If it has meters:
	//
	//   - A take gets Result.Receipt. An overdraw counts as usage in full, rather than as far as it is charged.
	//   - A peek gets a receipt for nothing, which tells the sender that the key has meters.
	//   - A lease gets a receipt, too, and ends with its window. Its tokens are unconfirmed until they are reported,
	//     rather than used. The report counts even if it arrives up to [LateReports] after the lease has expired.
	//   - A lease, a sync, and a take in another mode than strict get Result.Windows.
	WantsReceipt bool
	// Rejects says that the sender won't serve a take that is denied. A key with meters, credits or headroom then
	// ignores Overdraw.
	Rejects   bool
	KeepUsage bool // for a Reset: only fill the limits
	Priority  bool // it may use the headroom
	// Skipped keeps the place of an operation in a numbered batch, whose request id a node has looked up in another shard. It
	// gets [api.NotLeader], and is not applied. Only nodes set it, in format 5; see [Batch.Recall].
	Skipped bool
	Budget  Budget
	Grant   *Grant // if ChangesCredits

	// RepeatedDenials is how often the sender of a Take has denied its key by itself since the last one. Only the node's
	// records use it. It needs format 7.
	RepeatedDenials uint32
}

// Flags in the first byte of an operation.
const (
	opHasRequestID = 1 << 4
	opHasMaxWait   = 1 << 5
	opHasCost      = 1 << 6
	opOverdraw     = 1 << 7 // for a peek: wants used
)

// AppendOp appends op's encoding to dst. The first byte has the kind in bits 0-3. Its other bits say which
// optional fields are present: 4 request id, 5 wait, 6 costs (for a peek: cost). Bit 7 marks a take that
// overdraws, or a peek that wants to know the used tokens. The fields follow:
//
//	 0 take     [costs] policy cost [wait] key [request id]
//	 1 peek     policy [cost] key
//	 2 refund   [costs] policy cost key [request id]
//	 3 reset    policy key
//	 4 reserve  [costs] policy cost key [request id] hold ttl flags
//	 5 commit   [costs] cost hold
//	 6 cancel   hold
//	 7 acquire  [costs] policy cost key [request id] hold ttl
//	 8 renew    hold ttl
//	 9 release  hold
//	10 lease    policy cost key hold ttl need
//	11 sync     [costs] policy cost key [request id] instance
//	12 extend   hold ttl
//	13 import   costs policy key
//	14 unblock  policy key
//	16 credit   policy key grant
//	17 void     policy key grant
//	18 pause    policy key duration
//
// They are encoded like this:
//
//	costs, key, request id  uvarint length, then the bytes
//	policy                  uvarint index into the batch's policies
//	cost                    uvarint; the maximum for a lease, the tokens spent for a sync
//	need                    uvarint, the fewest tokens that are useful
//	wait, ttl, duration     uvarint milliseconds
//	hold                    16 bytes id
//	flags                   uvarint: 1 cancel on expiry, 2 counts as a permit
//	instance                u64, little-endian
//	grant                   see [AppendGrant]
func AppendOp(dst []byte, op Op) []byte {
	actsOnHold := op.Kind.ActsOnHold()
	peekCost := op.Kind == Peek && op.Cost != 0
	head := byte(op.Kind)&0x0f | codec.FlagIf(op.RequestID != "" && !actsOnHold, opHasRequestID) |
		codec.FlagIf(op.MaxWaitMS != 0, opHasMaxWait) | codec.FlagIf(peekCost || op.Costs != "", opHasCost) |
		codec.FlagIf(op.Overdraw || op.WantsUsed, opOverdraw)
	dst = append(appendOpExtension(dst, &op), head)
	if op.Costs != "" {
		dst = codec.AppendString(dst, string(op.Costs))
	}
	if !actsOnHold {
		dst = binary.AppendUvarint(dst, uint64(op.PolicyIndex))
	}
	if op.Kind.hasCost() || peekCost {
		dst = binary.AppendUvarint(dst, uint64(op.Cost))
	}
	if op.MaxWaitMS != 0 {
		dst = binary.AppendUvarint(dst, uint64(op.MaxWaitMS))
	}
	if !actsOnHold {
		dst = codec.AppendString(dst, op.Key)
	}
	if head&opHasRequestID != 0 {
		dst = codec.AppendString(dst, op.RequestID)
	}
	if op.Kind.ChangesCredits() {
		return AppendGrant(dst, op.Grant)
	}
	if op.Kind == Pause {
		return binary.AppendUvarint(dst, uint64(op.PauseMS))
	}
	if op.Kind == Sync {
		return binary.LittleEndian.AppendUint64(dst, op.Instance)
	}
	if actsOnHold || op.Kind.MakesHold() {
		dst = appendHold(dst, &op)
	}
	return dst
}

// CutOp decodes the first operation in b and returns the bytes after it. Key and RequestID
// share b's memory. CutOp checks only the encoding; use [Op.Check] to check the values.
func CutOp(b []byte) (op Op, rest []byte, err error) {
	r := codec.NewReader(b)
	head := r.Byte()
	if head == extensionMark {
		readOpExtension(r, &op)
		head = r.Byte()
	}
	op.Kind |= Kind(head & 0x0f)
	if op.Kind == Peek {
		op.WantsUsed, head = head&opOverdraw != 0, head&^opOverdraw
	}
	op.Overdraw = head&opOverdraw != 0
	if head&opHasCost != 0 && op.Kind.allowsCosts() {
		op.Costs = Costs(r.Text())
		head &^= opHasCost
		if op.Costs == "" {
			return op, nil, codec.ErrMalformed
		}
	}
	onlyForTake := head&(opHasMaxWait|opOverdraw) != 0
	onlyForPeek := head&opHasCost != 0
	if !op.Kind.IsKnown() || onlyForTake && op.Kind != Take || onlyForPeek && op.Kind != Peek {
		return op, nil, fmt.Errorf("unknown operation %#02x", head)
	}
	actsOnHold := op.Kind.ActsOnHold()
	if actsOnHold && head != byte(op.Kind) {
		return op, nil, fmt.Errorf("invalid flags %#02x for a %s", head, op.Kind)
	}

	if !actsOnHold {
		op.PolicyIndex = int(r.Number(0, api.MaxBatch))
	}
	if op.Kind.hasCost() {
		op.Cost = r.Number(0, maxNumber)
	} else if head&opHasCost != 0 {
		op.Cost = r.Number(1, maxNumber)
	}
	if head&opHasMaxWait != 0 {
		op.MaxWaitMS = r.Number(1, maxNumber)
	}
	if !actsOnHold {
		op.Key = r.Text()
	}
	if head&opHasRequestID != 0 {
		op.RequestID = r.Text()
		if op.RequestID == "" {
			r.Fail(errors.New("empty request id"))
		}
	}
	if actsOnHold || op.Kind.MakesHold() {
		op.Hold = readHold(r, op.Kind)
	} else if op.Kind == Sync {
		op.Instance = r.Fixed(8)
	} else if op.Kind.ChangesCredits() {
		op.Grant = ReadGrant(r)
	} else if op.Kind == Pause {
		op.PauseMS = r.Number(0, maxNumber)
	}
	return op, r.Rest(), r.Err()
}

// PlainTake is the most common operation: a take without options, whose cost is at least 1.
type PlainTake struct {
	PolicyIndex  int
	Cost         int64
	Key          string // not empty
	WantsReceipt bool
	Budget       Budget
}

// Cut is a faster [CutOp]. It returns the size of the operation at the start of b, or 0 if it can't decode it.
func (t *PlainTake) Cut(b []byte) (size int) {
	if t.WantsReceipt = len(b) >= len(ReceiptPrefix) && string(b[:len(ReceiptPrefix)]) == ReceiptPrefix; t.WantsReceipt {
		size = len(ReceiptPrefix)
	}
	if t.Budget = (Budget{}); len(b) > 2 && b[0] == extensionMark && b[1]&^extWantsReceipt == extBudget {
		var ok bool
		if t.Budget, ok = decodeBudget(b[2]); !ok {
			return 0
		}
		t.WantsReceipt, size = b[1]&extWantsReceipt != 0, 3
	}
	if len(b) < size+5 || b[size] != byte(Take) || b[size+1] >= 0x80 {
		return 0
	}
	t.PolicyIndex, size = int(b[size+1]), size+2
	cost, n := uint64(b[size]), 1
	if cost >= 0x80 {
		cost, n = binary.Uvarint(b[size:])
	}
	if size += n; n <= 0 || cost == 0 || cost > api.MaxCost || size >= len(b) {
		return 0
	}
	keyLen := int(b[size])
	if size++; keyLen == 0 || keyLen >= 0x80 || size+keyLen > len(b) {
		return 0
	}
	t.Cost, t.Key = int64(cost), codec.String(b[size:size+keyLen])
	return size + keyLen
}

// Check returns an [api.InvalidRequest] problem if a value of the operation is invalid. The state machine calls it,
// too, so changing its rules or messages needs a new format.
func (op *Op) Check() error {
	if op.Costs != "" {
		if err := op.checkCosts(); err != nil {
			return err
		}
	}
	if op.KeepUsage || op.Rejects || op.SpentAt|op.SpentOverNS != 0 || op.Receipt != "" || op.Priority || op.Budget.Count != 0 {
		if err := op.checkExtension(); err != nil {
			return err
		}
	}
	if op.Kind.ActsOnHold() {
		return op.checkActionOnHold()
	}
	if err := api.CheckKey(op.Key); err != nil {
		return err
	}
	switch {
	case op.Kind.ChangesCredits():
		return op.checkGrant()
	case op.Kind == Pause && (op.PauseMS < 1 || op.PauseMS > api.MaxPause):
		return invalidf("the pause would last %d ms; it must be 1ms to 24h", op.PauseMS)
	case op.Kind == Sync:
		if op.Cost < 0 || op.Cost > api.MaxCost {
			return invalidf("cost is %d; the cost of a sync must be 0 to %d", op.Cost, api.MaxCost)
		}
	case op.Kind.hasCost() || op.Kind == Peek && op.Cost != 0:
		if err := api.CheckCost(op.Cost); err != nil {
			return err
		}
	}
	if op.Overdraw && (op.Kind != Take || op.MaxWaitMS != 0) {
		return invalidf("overdraw is only for takes that don't wait")
	}
	if op.MaxWaitMS < 0 || op.MaxWaitMS > api.MaxWait {
		return invalidf("max_wait_ms is %d; it must be 0 to %d (one day)", op.MaxWaitMS, api.MaxWait)
	}
	if op.Kind.MakesHold() {
		if err := op.checkHold(); err != nil {
			return err
		}
	}
	if op.RequestID != "" {
		return api.CheckRequestID(op.RequestID)
	}
	return nil
}

func invalidf(format string, args ...any) error {
	return api.NewProblem(api.InvalidRequest, format, args...)
}

// Subject identifies op in messages: it returns op's key, or the id of the hold that op acts on.
func (op *Op) Subject() string {
	switch op.Kind {
	case CommitHold, CancelReservation, RenewReservation:
		return op.Hold.ID.Reservation()
	case RenewPermit, ReleasePermit:
		return op.Hold.ID.Permit()
	}
	return op.Key
}
