package wire

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// The binary reply, version 1, answers a binary batch. The state machine writes it, and usually
// only the client decodes it.
//
//	 0  u8   version, 1
//	 1  u8   flags: 1 replayed (the stored reply to a retried session batch)
//	 2  u16  if not 0, the results with this or a later set come from overrides;
//	         see [WithOverrides]
//	 4  u32  number of results, same as the batch's operations
//	 8  u32  length of the results in bytes
//	12  u32  shard   } the commit of all results without their own;
//	16  u64  index   } result i has offset "base offset + i"
//	24  u64  time_ns }
//	32  u32  base offset
//	36  u16  milliseconds for which denials may be repeated; see [WithRemembering]
//	38  u16  a bit for each of the first sets whose denials those are
//	40  results, one per operation, in order; each may begin with an extension (see extension.go), and has
//	      u8       bits 0-3 status: 0 denied, 1 allowed, 2 state, 3 refunded,
//	               4 reset, 5 error, 6 held, 7 settled, 8 released,
//	               9 renewed, 10 leased, 11 state with the used tokens, 12 grant;
//	               bit 4 duplicate; bit 5 own commit;
//	               bit 6 the take must wait; bit 7 shadowed: allowed, held or
//	               leased only because enforcement is "shadow"
//	               if own commit: uvarint shard, index, offset, time_ns
//	      error:   u8 problem code number, uvarint length, detail
//	      reset, released, renewed: nothing
//	      grant:   see [AppendGrant]
//	      settled: uvarint tokens committed, refunded, charged
//	      others:  uvarint index of the set, uvarint index of the limit that
//	               binds, then for each limit: uvarint remaining,
//	               uvarint retry-after, uvarint reset-after (microseconds,
//	               rounded up), with status 11: uvarint used.
//	               Then, if refunded: uvarint tokens returned;
//	               if held: 16 bytes id of the hold; if leased: 16 bytes id of
//	               the hold, uvarint tokens granted; with bit 6: uvarint wait
//	               (microseconds, rounded up)
//	    sets: uvarint number; each encoded by [AppendReplySet], without a zone. If
//	    several belong to one policy, clients use the last one for new keys
//
// Fixed-size integers are little-endian.
const replyVersion = 1

const (
	replyHeaderSize = 40
	flagReplayed    = 1
	statusMask      = 0x0f
	resultDuplicate = 1 << 4
	resultCommit    = 1 << 5
	resultWait      = 1 << 6
	resultShadow    = 1 << 7

	statusStateWithUsed = 11 // StatusState with Result.HasUsed
)

// Status is the result of an operation.
type Status uint8

// The statuses.
const (
	StatusDenied Status = iota
	StatusAllowed
	StatusState
	StatusRefunded
	StatusReset
	StatusError
	StatusHeld     // a reservation or permit was granted
	StatusSettled  // a reservation or lease was committed or cancelled
	StatusReleased // a permit was released
	StatusRenewed  // a permit was renewed, or a reservation extended
	StatusLeased   // a lease of HoldResult.Granted tokens was granted

	StatusGrant Status = 12 // credits were added or voided
)

// HasLimits reports whether results with this status describe the limits of a bucket.
func (s Status) HasLimits() bool {
	return s <= StatusRefunded || s == StatusHeld || s == StatusLeased
}

// LimitValues is the state of one limit in a result.
type LimitValues struct {
	Remaining    int64  // whole tokens
	RetryAfterUS uint64 // rounded up
	ResetAfterUS uint64 // rounded up
	Used         int64  // only with Result.HasUsed
}

// DenyRetry is the wait that a result reports if no refill would help, as under an override with the action deny. Nobody
// knows when that will end. It is in nanoseconds, and part of the format.
const DenyRetry = 60_000_000_000

// CeilMicros converts nanoseconds to the microseconds of a result.
func CeilMicros(ns uint64) uint64 { return uint64(CeilDiv(ns, 1000)) }

// CeilDiv returns v/unit, rounded up. unit must be above 2, so that every result fits.
func CeilDiv(v, unit uint64) int64 { return int64(v/unit + min(v%unit, 1)) }

// FromMicros converts the microseconds of a result to a duration, which is capped at about 292 years.
func FromMicros(us uint64) time.Duration { return SpanOfMicros(us).Duration() }

// Result is the result of one operation.
type Result struct {
	Status       Status
	Duplicate    bool
	Shadowed     bool       // allowed only because enforcement is shadow
	HasUsed      bool       // it answers a peek with Op.WantsUsed
	Overridden   bool       // its limits are an override's; only decoded, and only after [WithOverrides]
	RememberMS   uint16     // for a denial or a peek: how long a process may repeat it; see [WithRemembering]
	OwnCommit    bool       // encode Commit with this result
	Commit       api.Commit // always set after decoding
	SetIndex     int        // index into Reply.Sets
	BindingIndex int        // index into Limits of the binding limit
	Limits       []LimitValues
	Refunded     int64
	WaitUS       uint64      // how long an allowed take must wait, rounded up
	Hold         *HoldResult // only for StatusHeld, StatusLeased and StatusSettled
	Grant        *Grant      // only for StatusGrant
	Code         api.Code    // only for StatusError
	Detail       string      // only for StatusError

	// Only for an operation with WantsReceipt, whose key has meters.
	Receipt Receipt // like Detail, it shares the reply's memory
	Windows Windows // Step is 0 if there are none

	// Credits is the balance of the key, for StatusGrant or an operation with WantsReceipt; see [LimitSet.CreditLimit].
	Credits int64

	// Held has the tokens that open reservations hold of each limit, for [Op.WantsHeld].
	Held []int64
}

// ShadowedBy returns the index of a shadow limit that would have denied an operation that was charged, or -1.
func (r *Result) ShadowedBy(set *LimitSet) int {
	if r.Shadowed && r.Limits[r.BindingIndex].RetryAfterUS == 0 {
		for i, l := range r.Limits {
			if set.Limits[i].Shadow && l.RetryAfterUS > 0 {
				return i
			}
		}
	}
	return -1
}

// ClearRetriesIfExempt corrects a peek at a key whose override allows all takes. The key never has to wait, even if it
// emptied its bucket before it got the override. Only an atomic batch can deny it, and that wait stays.
func (r *Result) ClearRetriesIfExempt(set *LimitSet) {
	if set.Enforcement == EnforceOff && set.IsFromAction() {
		for i := range r.Limits {
			if r.Status != StatusDenied || i != r.BindingIndex {
				r.Limits[i].RetryAfterUS = 0
			}
		}
	}
}

// Used returns how many tokens limit i has used. Unless the cluster has said so, it is what is missing from the limit.
func (r *Result) Used(set *LimitSet, i int) int64 {
	if r.HasUsed {
		return r.Limits[i].Used
	}
	return max(0, set.Limits[i].Burst-r.Limits[i].Remaining)
}

// BindingUsed is Used for the binding limit. A block or a ban counts nothing, so the tightest of the key's limits stands in for it.
func (r *Result) BindingUsed(set *LimitSet) int64 {
	last := len(set.Limits) - 1
	if !set.HasBlockLimit() || r.BindingIndex != last {
		return r.Used(set, r.BindingIndex)
	}
	size := func(i int) int64 { return max(1, set.Limits[i].Burst) }
	tightest := last
	for i, l := range set.Limits[:last] {
		if isClosed := l.Burst == 0 && !l.Credits; isClosed || l.Shadow {
			continue
		}
		if tightest == last || tokenmath.Tighter(r.Limits[i].Remaining, size(i), r.Limits[tightest].Remaining, size(tightest)) {
			tightest = i
		}
	}
	return r.Used(set, tightest)
}

// HasCredits reports whether r.Credits is a balance. Only a shard knows that, and no outage fallback.
func (r *Result) HasCredits(set *LimitSet) bool { return r.Commit.Shard != 0 && set.CreditLimit() >= 0 }

// Problem returns the error of a result with [StatusError].
func (r *Result) Problem() *api.Problem { return api.NewProblem(r.Code, "%s", r.Detail) }

// Allowed reports whether a take, reservation or permit was granted. For a peek, it reports whether a take
// would be.
func (r *Result) Allowed(set *LimitSet) bool {
	if r.Status == StatusState {
		return r.Limits[r.BindingIndex].RetryAfterUS == 0 || set.Enforcement != EnforceFully
	}
	return r.Status == StatusAllowed || r.Status == StatusHeld
}

// Reply is a reply whose results are still encoded. [Reply.Next] decodes them.
type Reply struct {
	Replayed bool
	N        int        // number of results
	Commit   api.Commit // of the first result
	Sets     []LimitSet

	results       codec.Reader // the rest, still encoded
	next          int          // index of the first result in results
	firstOverride int          // index in Sets; 0 if no result is marked

	rememberMS, rememberedSets uint16 // see [WithRemembering]

	onlySet [1]LimitSet // backs Sets, if there is no more
}

// BeginReply appends the header of a reply with n results to dst. Then call [AppendResult] for each
// result, and [FinishReply].
func BeginReply(dst []byte, n int, c api.Commit) []byte {
	var h [replyHeaderSize]byte
	h[0] = replyVersion
	binary.LittleEndian.PutUint32(h[4:], uint32(n))
	binary.LittleEndian.PutUint32(h[12:], c.Shard)
	binary.LittleEndian.PutUint64(h[16:], c.Index)
	binary.LittleEndian.PutUint64(h[24:], c.TimeNS)
	binary.LittleEndian.PutUint32(h[32:], c.Offset)
	return append(dst, h[:]...)
}

// AppendResult appends one result.
func AppendResult(dst []byte, r *Result) []byte {
	head := byte(r.Status) | codec.FlagIf(r.Duplicate, resultDuplicate) | codec.FlagIf(r.OwnCommit, resultCommit) |
		codec.FlagIf(r.Shadowed, resultShadow) | codec.FlagIf(r.WaitUS != 0, resultWait)
	if r.HasUsed {
		head = head&^statusMask | statusStateWithUsed
	}
	if r.Receipt != "" || r.Windows.Step != 0 || r.Credits != 0 || r.RememberMS != 0 || r.Held != nil {
		dst = appendResultExtension(dst, r)
	}
	dst = append(dst, head)
	if r.OwnCommit {
		dst = binary.AppendUvarint(dst, uint64(r.Commit.Shard))
		dst = binary.AppendUvarint(dst, r.Commit.Index)
		dst = binary.AppendUvarint(dst, uint64(r.Commit.Offset))
		dst = binary.AppendUvarint(dst, r.Commit.TimeNS)
	}
	switch r.Status {
	case StatusError:
		dst = append(dst, r.Code.Info().Number)
		return codec.AppendString(dst, r.Detail)
	case StatusReset, StatusReleased, StatusRenewed:
		return dst
	case StatusGrant:
		return AppendGrant(dst, r.Grant)
	case StatusSettled:
		return appendHoldResult(dst, r)
	}
	dst = binary.AppendUvarint(dst, uint64(r.SetIndex))
	dst = binary.AppendUvarint(dst, uint64(r.BindingIndex))
	for i := range r.Limits {
		dst = binary.AppendUvarint(dst, uint64(r.Limits[i].Remaining))
		dst = binary.AppendUvarint(dst, r.Limits[i].RetryAfterUS)
		dst = binary.AppendUvarint(dst, r.Limits[i].ResetAfterUS)
		if r.HasUsed {
			dst = binary.AppendUvarint(dst, uint64(r.Limits[i].Used))
		}
	}
	switch r.Status {
	case StatusRefunded:
		dst = binary.AppendUvarint(dst, uint64(r.Refunded))
	case StatusHeld, StatusLeased:
		dst = appendHoldResult(dst, r)
	}
	if r.WaitUS != 0 {
		dst = binary.AppendUvarint(dst, r.WaitUS)
	}
	return dst
}

// AppendPlainResult is a faster [AppendResult] for a take on one limit, if the result has only these fields.
func AppendPlainResult(dst []byte, s Status, setIndex int, remaining int64, retryAfterUS, resetAfterUS uint64) []byte {
	dst = append(binary.AppendUvarint(append(dst, byte(s)), uint64(setIndex)), 0)
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(remaining)), retryAfterUS)
	return binary.AppendUvarint(dst, resetAfterUS)
}

// FinishReply completes the reply that begins at dst[start]. sets are encoded by [AppendReplySet].
func FinishReply(dst []byte, start int, sets [][]byte) []byte {
	binary.LittleEndian.PutUint32(dst[start+8:], uint32(len(dst)-start-replyHeaderSize))
	dst = binary.AppendUvarint(dst, uint64(len(sets)))
	for _, s := range sets {
		dst = append(dst, s...)
	}
	return dst
}

// WithOverrides returns a copy of a reply that marks the results for which overridden is true, and ends with extra sets
// that no result refers to. Marked results get copies of their sets, because an override's set can equal its policy's.
// Released clients can decode that. If the reply is malformed or would have too many sets, WithOverrides returns
// it unchanged.
func WithOverrides(reply []byte, overridden func(result int) bool, extra [][]byte) []byte {
	r, err := DecodeReply(reply)
	if err != nil {
		return reply
	}
	sets := make([][]byte, len(r.Sets), 2*len(r.Sets)+len(extra))
	for i := range r.Sets {
		sets[i] = AppendReplySet(nil, &r.Sets[i])
	}
	dst := append(make([]byte, 0, 2*len(reply)), reply[:replyHeaderSize]...)
	binary.LittleEndian.PutUint16(dst[2:], uint16(len(sets)))
	copyOf := make([]int, len(sets)) // 0 until a set has a copy
	var res Result
	for i := range r.N {
		if _, err := r.Next(&res); err != nil {
			return reply
		}
		if res.Status.HasLimits() && overridden(i) {
			if copyOf[res.SetIndex] == 0 {
				copyOf[res.SetIndex], sets = len(sets), append(sets, sets[res.SetIndex])
			}
			res.SetIndex = copyOf[res.SetIndex]
		}
		dst = AppendResult(dst, &res)
	}
	if sets = append(sets, extra...); len(sets) > api.MaxBatch {
		return reply
	}
	return FinishReply(dst, 0, sets)
}

// ReplyLen returns the number of results in an encoded reply, or -1 if it has none or is in another version.
// It reads only the header.
func ReplyLen(reply []byte) int {
	if len(reply) <= replyHeaderSize || reply[0] != replyVersion {
		return -1
	}
	return int(binary.LittleEndian.Uint32(reply[4:]))
}

// MarkReplayed marks an encoded reply as replayed: it was stored earlier and now answers a retry.
func MarkReplayed(reply []byte) { reply[1] |= flagReplayed }

// UnmarkReplayed undoes [MarkReplayed].
func UnmarkReplayed(reply []byte) {
	if IsReplayed(reply) {
		reply[1] &^= flagReplayed
	}
}

// IsReplayed reports whether an encoded reply has the mark of [MarkReplayed].
func IsReplayed(reply []byte) bool { return len(reply) > 1 && reply[1]&flagReplayed != 0 }

// BeginsWithError reports whether the first result of an encoded reply is an error.
func BeginsWithError(reply []byte) bool {
	return len(reply) > replyHeaderSize && Status(reply[replyHeaderSize]&statusMask) == StatusError
}

// DecodeReply decodes everything but the results. The reply shares b's memory.
func DecodeReply(b []byte) (*Reply, error) {
	r := new(Reply)
	if err := r.Decode(b); err != nil {
		return nil, err
	}
	return r, nil
}

// Decode is like [DecodeReply], but reuses r's memory. So nothing may still use r's sets.
func (r *Reply) Decode(b []byte) error {
	if err := r.decode(b); err != nil {
		return fmt.Errorf("malformed binary reply: %w", err)
	}
	return nil
}

func (r *Reply) decode(b []byte) error {
	if len(b) < replyHeaderSize {
		return codec.ErrMalformed
	}
	if b[0] != replyVersion {
		return fmt.Errorf("unsupported version %d; this client uses version %d", b[0], replyVersion)
	}
	size := uint64(binary.LittleEndian.Uint32(b[8:]))
	if size > uint64(len(b)-replyHeaderSize) {
		return codec.ErrMalformed
	}
	spare := r.onlySet[0].Limits
	*r = Reply{
		Replayed: b[1]&flagReplayed != 0,
		N:        int(binary.LittleEndian.Uint32(b[4:])),
		Commit: api.Commit{
			Shard:  binary.LittleEndian.Uint32(b[12:]),
			Index:  binary.LittleEndian.Uint64(b[16:]),
			TimeNS: binary.LittleEndian.Uint64(b[24:]),
			Offset: binary.LittleEndian.Uint32(b[32:]),
		},
		results:       *codec.NewReader(b[replyHeaderSize : replyHeaderSize+size]),
		firstOverride: int(binary.LittleEndian.Uint16(b[2:])),
	}
	r.rememberMS, r.rememberedSets = binary.LittleEndian.Uint16(b[36:]), binary.LittleEndian.Uint16(b[38:])
	if r.N > api.MaxBatch {
		return fmt.Errorf("too many results: %d", r.N)
	}
	rest := codec.NewReader(b[replyHeaderSize+size:])
	r.Sets = r.onlySet[:0]
	for range rest.Number(0, api.MaxBatch) {
		set := readLimitSet(rest, spare)
		spare = nil
		set.readReplyMarks()
		r.Sets = append(r.Sets, set)
		if rest.Err() != nil {
			break
		}
	}
	if rest.Len() != 0 {
		return fmt.Errorf("%d bytes after the end", rest.Len())
	}
	return rest.Err()
}

// Next decodes the next result into res, and reuses res.Limits. It returns false after the last
// result. res.Detail shares the reply's memory.
func (r *Reply) Next(res *Result) (bool, error) {
	if r.next == r.N {
		if r.results.Len() != 0 {
			return false, errors.New("malformed binary reply: bytes after the last result")
		}
		return false, nil
	}
	if err := r.decodeResult(res); err != nil {
		return false, fmt.Errorf("malformed binary reply: result %d: %w", r.next, err)
	}
	r.next++
	return true, nil
}

// Cut returns the next n results as a reply of their own, with only the sets that they refer to.
func (r *Reply) Cut(n int) ([]byte, error) {
	commit := r.Commit
	commit.Offset += uint32(r.next)
	dst := BeginReply(make([]byte, 0, 128+24*n), n, commit)
	res := Result{Limits: make([]LimitValues, 0, 4)}
	used := make([]int, 0, 4) // indexes into r.Sets
	for range n {
		if ok, err := r.Next(&res); !ok {
			return nil, cmp.Or(err, fmt.Errorf("the reply has only %d results", r.N))
		}
		if res.Status.HasLimits() {
			if !slices.Contains(used, res.SetIndex) {
				used = append(used, res.SetIndex)
			}
			res.SetIndex = slices.Index(used, res.SetIndex)
		}
		dst = AppendResult(dst, &res)
	}
	binary.LittleEndian.PutUint32(dst[8:], uint32(len(dst)-replyHeaderSize))
	dst = binary.AppendUvarint(dst, uint64(len(used)))
	for _, i := range used {
		dst = AppendReplySet(dst, &r.Sets[i])
	}
	return dst, nil
}

func (r *Reply) decodeResult(res *Result) error {
	in := &r.results
	head := in.Byte()
	var receipt Receipt
	var windows Windows
	var credits int64
	var rememberMS uint16
	var held []int64
	if head == extensionMark {
		receipt, windows, credits, rememberMS, held = readResultExtension(in)
		head = in.Byte()
	}
	status := Status(head & statusMask)
	hasUsed := status == statusStateWithUsed
	if hasUsed {
		status = StatusState
	}
	granted := status == StatusAllowed || status == StatusHeld || status == StatusLeased
	if status > StatusGrant || head&resultWait != 0 && status != StatusAllowed || head&resultShadow != 0 && !granted {
		in.Fail(fmt.Errorf("unknown status %#02x", head))
		return in.Err()
	}
	*res = Result{
		Status: status, Commit: r.Commit, Limits: res.Limits[:0], HasUsed: hasUsed, Receipt: receipt, Windows: windows,
		Duplicate: head&resultDuplicate != 0, Shadowed: head&resultShadow != 0, OwnCommit: head&resultCommit != 0,
		Credits: credits, RememberMS: rememberMS, Held: held,
	}
	res.Commit.Offset += uint32(r.next)
	if res.OwnCommit {
		res.Commit = api.Commit{
			Shard: uint32(in.Uvarint()), Index: in.Uvarint(), Offset: uint32(in.Uvarint()), TimeNS: in.Uvarint(),
		}
	}
	if status.HasLimits() {
		set, binding := in.Uvarint(), in.Uvarint()
		if set >= uint64(len(r.Sets)) || binding >= uint64(len(r.Sets[set].Limits)) {
			in.Fail(fmt.Errorf("no limit %d in set %d; the reply has %d sets", binding, set, len(r.Sets)))
			return in.Err()
		}
		res.SetIndex, res.BindingIndex = int(set), int(binding)
		res.Overridden = r.firstOverride != 0 && res.SetIndex >= r.firstOverride
		for range r.Sets[set].Limits {
			res.Limits = append(res.Limits, LimitValues{
				Remaining: in.Number(0, maxNumber), RetryAfterUS: in.Uvarint(), ResetAfterUS: in.Uvarint(),
			})
			if hasUsed {
				res.Limits[len(res.Limits)-1].Used = in.Number(0, maxNumber)
			}
		}
		if r.rememberedSets>>set&1 != 0 && (status == StatusDenied || status == StatusState) {
			res.RememberMS = cmp.Or(res.RememberMS, res.CapRemembering(&r.Sets[set], r.rememberMS))
		}
	}
	switch status {
	case StatusError:
		res.Code, res.Detail = api.CodeNumber(in.Byte()), in.Text()
	case StatusGrant:
		res.Grant = ReadGrant(in)
	case StatusRefunded:
		res.Refunded = in.Number(0, maxNumber)
	case StatusHeld, StatusLeased, StatusSettled:
		res.Hold = readHoldResult(in, status)
	}
	if head&resultWait != 0 {
		res.WaitUS = in.Uvarint()
		if res.WaitUS == 0 {
			in.Fail(codec.ErrMalformed)
		}
	}
	return in.Err()
}

// OpResult is an operation with its result.
type OpResult struct {
	Op Op
	Result
	LimitSet *LimitSet // nil if the result has no limits
}

// Results iterates over the operations of b and their results. It yields nothing if a shard replayed the reply for a
// session's retry, and stops where the reply is malformed. Each value is only valid until the next one.
func (b *Batch) Results(reply []byte) iter.Seq[*OpResult] { return new(Decoder).Results(b, reply) }

// Decoder has the memory for reading one reply after another. The zero value is ready.
type Decoder struct {
	Reply  Reply
	Result OpResult
}

// Results is like [Batch.Results], but the limit sets are only valid until d is used again.
func (d *Decoder) Results(b *Batch, reply []byte) iter.Seq[*OpResult] {
	return func(yield func(*OpResult) bool) {
		r, res := &d.Reply, &d.Result
		if r.Decode(reply) != nil || r.Replayed {
			return
		}
		for _, res.Op = range b.All() {
			if ok, _ := r.Next(&res.Result); !ok {
				return
			}
			res.LimitSet = nil
			if res.Status.HasLimits() {
				res.LimitSet = &r.Sets[res.SetIndex]
			}
			if !yield(res) {
				return
			}
		}
	}
}
