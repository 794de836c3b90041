package wire

import (
	"encoding/base64"
	"encoding/binary"
	"math"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// Receipt is an encoded [Charge]. The caller keeps it, so that a refund can undo one take without the shard having to
// remember every take. From format 5 on, the cluster adds a [Seal] to its own receipts.
//
//	u8       bits 0-2: the source; 8 charged, 16 recorded, 32 as overflow, 64 has details, 128 pooled
//	         The rest is only there if the take was charged or recorded:
//	uvarint  time of day; uvarint cost
//	u8       number of marks; each u16 meter, uvarint row
//	details: uvarint wait; uvarint length, costs; uvarint length, unpaid
//	         if the allowance didn't cover it: uvarint the part that it did; see [AppendDraws] for the rest
//	u32      a hash of the policy, the key and the bytes before it
type Receipt string

// Charge says what a take has charged to the limits, and recorded as usage. The zero value says: nothing.
type Charge struct {
	Source     Source // what decided the take
	Charged    bool   // the limits were charged, except for Unpaid
	Recorded   bool   // its cost counts as usage, or will once it is reported
	AsOverflow bool   // that usage is in the row for overflow
	Pooled     bool   // the policy had a pool

	At     int64 // the cluster's time of day, in nanoseconds
	WaitNS int64 // how long the take had to wait after that
	Cost   int64
	Costs  Costs
	Unpaid Costs  // the tokens that some limits were not charged
	Marks  []Mark // where it was recorded; if there are none, in the rows that contain At

	// How a limit with credits was paid, unless the allowance covered all of it.
	Allowance int64
	Draws     []Draw
}

// IsFromMemory reports whether the take was decided by a lease or a soft bucket, so that the cluster learns of it
// later.
func (c *Charge) IsFromMemory() bool { return c.Source == FromLease || c.Source == FromSoft }

// Mark identifies a row of usage. A reset renumbers the row, so that earlier marks no longer match.
type Mark struct {
	Meter uint16 // see [MeterID]
	Row   uint32
}

// MeterID returns the number that stands for a meter's name in a [Mark].
func MeterID(name string) uint16 { return uint16(api.Hash(name)) }

const (
	receiptSource     = 7
	receiptCharged    = 8
	receiptRecorded   = 16
	receiptAsOverflow = 32
	receiptHasDetails = 64
	receiptPooled     = 128

	receiptPrefix = "rct_"
	// maxReceipt is the longest receipt in bytes. Only costs for many limits with long names come near it.
	maxReceipt = 7 << 10
)

// Append appends c's receipt for a key. policy is [LimitSet.Policy].
func (c *Charge) Append(dst []byte, policy, key string) []byte {
	start := len(dst)
	dst = c.appendFields(dst)
	if !c.Charged && !c.Recorded {
		return dst
	}
	if len(c.Draws) > 0 {
		dst = AppendDraws(binary.AppendUvarint(dst, uint64(c.Allowance)), c.Draws)
	}
	return binary.LittleEndian.AppendUint32(dst, receiptSum(policy, key, codec.String(dst[start:])))
}

// appendFields appends all that comes before the draws.
func (c *Charge) appendFields(dst []byte) []byte {
	if !c.Charged && !c.Recorded {
		return append(dst, byte(c.Source))
	}
	hasDetails := c.WaitNS != 0 || c.Costs != "" || c.Unpaid != ""
	dst = append(dst, byte(c.Source)|codec.FlagIf(c.Charged, receiptCharged)|codec.FlagIf(c.Recorded, receiptRecorded)|
		codec.FlagIf(c.AsOverflow, receiptAsOverflow)|codec.FlagIf(hasDetails, receiptHasDetails)|
		codec.FlagIf(c.Pooled, receiptPooled))
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(c.At)), uint64(c.Cost))
	dst = append(dst, byte(len(c.Marks)))
	for _, m := range c.Marks {
		dst = binary.AppendUvarint(binary.LittleEndian.AppendUint16(dst, m.Meter), uint64(m.Row))
	}
	if hasDetails {
		dst = binary.AppendUvarint(dst, uint64(c.WaitNS))
		dst = codec.AppendString(codec.AppendString(dst, string(c.Costs)), string(c.Unpaid))
	}
	return dst
}

// Receipt is like [Charge.Append], but returns the receipt.
func (c *Charge) Receipt(policy, key string) Receipt {
	return Receipt(c.Append(make([]byte, 0, 32), policy, key))
}

func receiptSum(policy, key, body string) uint32 {
	return uint32((api.Hash(policy)*3 + api.Hash(key)*5 + api.Hash(body)) >> 32)
}

// Charge decodes r. Errors are [api.InvalidRequest] problems.
func (r Receipt) Charge() (c Charge, err error) {
	in := codec.NewReader([]byte(r))
	flags := in.Byte()
	c.Source, c.AsOverflow, c.Pooled = Source(flags&receiptSource), flags&receiptAsOverflow != 0, flags&receiptPooled != 0
	c.Charged, c.Recorded = flags&receiptCharged != 0, flags&receiptRecorded != 0
	if c.Charged || c.Recorded {
		c.At, c.Cost = in.Number(0, maxNumber), in.Number(0, api.MaxCost)
		for range in.Number(0, maxMeters) {
			c.Marks = append(c.Marks, Mark{uint16(in.Fixed(2)), uint32(in.Number(0, math.MaxUint32))})
		}
		if flags&receiptHasDetails != 0 {
			c.WaitNS, c.Costs, c.Unpaid = in.Number(0, maxNumber/2), Costs(in.Text()), Costs(in.Text())
		}
		if in.Len() > 4 {
			c.Allowance, c.Draws = in.Number(0, api.MaxCost), ReadDraws(in)
		}
		in.Fixed(4)
	}
	if in.End() != nil || len(r) > maxReceipt || c.Source > FromOverflow ||
		c.Costs.check() != nil || c.Unpaid.check() != nil {
		return Charge{}, invalidf("the receipt is damaged; send it exactly as the take returned it")
	}
	return c, nil
}

// IsFor reports whether a valid receipt may be used for a key. policy is [LimitSet.Policy]. A receipt for nothing fits
// every key.
func (r Receipt) IsFor(policy, key string) bool {
	end := len(r) - 4
	return len(r) == 1 || end > 0 && binary.LittleEndian.Uint32([]byte(r[end:])) == receiptSum(policy, key, string(r[:end]))
}

// Text returns the receipt as users see it, such as "rct_GICA…", or "" if there is none.
func (r Receipt) Text() string {
	if r == "" {
		return ""
	}
	return string(r.AppendText(make([]byte, 0, 64)))
}

// AppendText appends [Receipt.Text] for a receipt that isn't "". It needs no escaping in JSON, a header or a shell.
func (r Receipt) AppendText(dst []byte) []byte {
	if text, isPacked := r.packedText(); isPacked {
		return append(dst, text...)
	}
	return base64.RawURLEncoding.AppendEncode(append(dst, receiptPrefix...), codec.Bytes(string(r)))
}

// ParseReceipt is the inverse of [Receipt.Text]. Errors are [api.InvalidRequest] problems.
func ParseReceipt(text string) (Receipt, error) {
	if text == "" {
		return "", nil
	}
	digits, ok := strings.CutPrefix(text, receiptPrefix)
	raw, err := base64.RawURLEncoding.Strict().DecodeString(digits[:min(len(digits), 2*maxReceipt)])
	if !ok || err != nil {
		return "", invalidf("invalid receipt %.40q; send it exactly as the take returned it", text)
	}
	if _, err = Receipt(raw).Charge(); err != nil {
		return "", err
	}
	return Receipt(raw), nil
}
