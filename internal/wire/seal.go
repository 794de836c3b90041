package wire

import (
	"encoding/binary"
	"strings"

	"github.com/rlstore/rlstore/internal/wire/codec"
)

// From format 5 on, the cluster seals its receipts. Released clients reject a receipt with a layout that they don't
// know. So a seal takes the place of the allowance and the draws, which the cluster no longer needs. Real draws never
// have a debt first:
//
//	uvarint  serial
//	u8       3 draws, of two uvarints each:
//	         0; 1 plus the flags: bit 0 priority, the others Seal.Immediate
//	         Seal.AgoNS; 1 plus Seal.Minutes
//	         the upper 62 bits of the signature of the policy, the key and the bytes before it; 1
const sealDraws = 3

// Secret is the key with which a cluster seals receipts.
type Secret [16]byte

// Signer signs with a [Secret]. Only shards have one.
type Signer interface {
	Sign(message []byte) uint64
}

// Seal is the part of a receipt that proves that the cluster has issued it, and tells it from all others.
type Seal struct {
	Serial  int64 // with Charge.At, it is unique for a key
	Minutes int64 // for how long after Charge.At it can be used

	Priority  bool
	Partial   bool   // the key has lost limits that haven't paid for the take
	AgoNS     int64  // for a commit: how long before Charge.At its reservation was made
	Immediate uint32 // for a take that waits: a bit for each mark whose window is that of Charge.At all the same
}

// Sealed returns the sealed receipt of a charge without draws. It is in buf, which it also returns for the next call.
func (c *Charge) Sealed(buf []byte, policy, key string, s *Seal, signer Signer) (Receipt, []byte) {
	buf = codec.AppendString(codec.AppendString(buf[:0], policy), key)
	start := len(buf)
	buf = c.appendFields(buf)
	if !c.Charged && !c.Recorded {
		return Receipt(codec.String(buf[start:])), buf
	}
	flags := uint64(s.Immediate)<<2 | uint64(codec.FlagIf(s.Partial, 2)|codec.FlagIf(s.Priority, 1))
	buf = append(binary.AppendUvarint(buf, uint64(s.Serial)), sealDraws, 0)
	buf = binary.AppendUvarint(buf, 1+flags)
	buf = binary.AppendUvarint(buf, uint64(s.AgoNS))
	buf = binary.AppendUvarint(buf, uint64(1+s.Minutes))

	buf = append(binary.AppendUvarint(buf, signer.Sign(buf)>>2), 1)
	buf = binary.LittleEndian.AppendUint32(buf, receiptSum(policy, key, codec.String(buf[start:])))
	return Receipt(codec.String(buf[start:])), buf
}

// CutSeal removes the seal from a decoded charge, if it has one. The seal may be forged; see [Charge.Sealed].
func (c *Charge) CutSeal() (s Seal, found bool) {
	if len(c.Draws) != sealDraws || c.Draws[0].Grant != 0 {
		return s, false
	}
	flags := c.Draws[0].Tokens - 1
	s = Seal{
		Serial: c.Allowance, Minutes: c.Draws[1].Tokens - 1,
		Priority: flags&1 != 0, Partial: flags&2 != 0, AgoNS: c.Draws[1].Grant, Immediate: uint32(flags >> 2),
	}
	c.Allowance, c.Draws = 0, nil
	return s, true
}

// packedMark begins the receipt in the result of a commit with several budgets. No single receipt has that source.
const packedMark = "\x07"

// PackReceipts returns one receipt that stands for those of all budgets of a reservation, or "" if none has any.
// [Receipt.Text] returns what [JoinReceipts] would.
func PackReceipts(all Receipts) Receipt {
	if len(all) == 1 {
		return all[0]
	}
	if text := JoinReceipts(all); text != "" {
		return Receipt(packedMark + text)
	}
	return ""
}

func (r Receipt) packedText() (string, bool) { return strings.CutPrefix(string(r), packedMark) }
