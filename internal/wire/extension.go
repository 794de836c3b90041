package wire

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// The first byte of an operation or a result has no room for more flags. So from format 4 on, an extension may come
// before it:
//
//	u8       15
//	uvarint  flags, not 0
//	         the fields that the flags announce, in the order of the flags
//
// A result is extended only if its operation has WantsReceipt, or changes credits.
const extensionMark = 15

// The flags of an operation's extension.
const (
	extWantsReceipt = 1 << iota
	extReceipt      // uvarint length, receipt
	extKeepUsage
	extRejects
	extSpentAt // uvarint
	extPriority
	extBudget    // u8: bits 0-3 index, bits 4-7 count
	extHighKind  // add 16 to the kind
	extSpentOver // uvarint
	extSkipped
	extRepeatedDenials // uvarint
)

// The flags of a result's extension. Released clients reject a new one, so send it only if the operation asks for it.
const (
	extResultReceipt  = 1 << iota // uvarint length, receipt
	extResultWindows              // uvarint now, end minus now, step
	extResultRestore              // uvarint
	extResultCredits              // uvarint
	extResultRemember             // uvarint; never sent to another process
	extResultHeld                 // uvarint number, a uvarint each; only for Op.WantsHeld
)

// ReceiptPrefix comes before an operation whose only extension is WantsReceipt.
const ReceiptPrefix = string(rune(extensionMark)) + string(rune(extWantsReceipt))

func (op *Op) extensionFlags() uint64 {
	low := codec.FlagIf(op.WantsReceipt, extWantsReceipt) | codec.FlagIf(op.Receipt != "", extReceipt) |
		codec.FlagIf(op.KeepUsage, extKeepUsage) | codec.FlagIf(op.Rejects, extRejects) |
		codec.FlagIf(op.SpentAt != 0, extSpentAt) | codec.FlagIf(op.Priority, extPriority) |
		codec.FlagIf(op.Budget.Count != 0, extBudget) | codec.FlagIf(op.Kind > extensionMark, extHighKind)
	high := codec.FlagIf(op.SpentOverNS != 0, extSpentOver>>8) | codec.FlagIf(op.Skipped, extSkipped>>8) |
		codec.FlagIf(op.RepeatedDenials != 0, extRepeatedDenials>>8)
	return uint64(high)<<8 | uint64(low)
}

// Format returns the oldest format whose nodes understand op.
func (op *Op) Format() uint8 {
	needed := op.Kind.Traits().Since
	switch {
	case op.Kind == Sync && op.Costs != "":
		needed = formats.SyncCosts
	case op.RepeatedDenials != 0:
		needed = max(needed, formats.RememberedDenials)
	case op.extensionFlags() != 0:
		needed = max(needed, formats.ExtendedOps)
	case op.WantsUsed:
		needed = max(needed, formats.Usage)
	}
	return needed.Since()
}

func appendOpExtension(dst []byte, op *Op) []byte {
	flags := op.extensionFlags()
	if flags == 0 {
		return dst
	}
	dst = binary.AppendUvarint(append(dst, extensionMark), flags)
	if op.Receipt != "" {
		dst = codec.AppendString(dst, string(op.Receipt))
	}
	if op.SpentAt != 0 {
		dst = binary.AppendUvarint(dst, uint64(op.SpentAt))
	}
	if op.Budget.Count != 0 {
		dst = append(dst, op.Budget.encode())
	}
	if op.SpentOverNS != 0 {
		dst = binary.AppendUvarint(dst, uint64(op.SpentOverNS))
	}
	if op.RepeatedDenials != 0 {
		dst = binary.AppendUvarint(dst, uint64(op.RepeatedDenials))
	}
	return dst
}

// readOpExtension decodes what follows the mark.
func readOpExtension(r *codec.Reader, op *Op) {
	flags := r.Number(1, 2*extRepeatedDenials-1)
	op.Skipped = flags&extSkipped != 0
	op.WantsReceipt, op.KeepUsage, op.Rejects = flags&extWantsReceipt != 0, flags&extKeepUsage != 0, flags&extRejects != 0
	if flags&extReceipt != 0 {
		if op.Receipt = Receipt(r.Text()); op.Receipt == "" {
			r.Fail(codec.ErrMalformed)
		}
	}
	if flags&extSpentAt != 0 {
		op.SpentAt = r.Number(1, maxNumber)
	}
	op.Priority, op.Kind = flags&extPriority != 0, Kind(codec.FlagIf(flags&extHighKind != 0, 16))
	if flags&extBudget != 0 {
		var ok bool
		if op.Budget, ok = decodeBudget(r.Byte()); !ok {
			r.Fail(codec.ErrMalformed)
		}
	}
	if flags&extSpentOver != 0 {
		op.SpentOverNS = r.Number(1, maxNumber)
	}
	if flags&extRepeatedDenials != 0 {
		op.RepeatedDenials = uint32(r.Number(1, math.MaxUint32))
	}
}

// checkExtension returns a problem if op's kind has no use for its extension.
func (op *Op) checkExtension() error {
	switch {
	case op.KeepUsage && op.Kind != Reset:
		return invalidf("keep_usage is only for a reset")
	case (op.Priority || op.Budget.Count != 0) && !op.Kind.AllowsBudgets():
		return invalidf("a %s can't have also or priority", op.Kind)
	case op.Rejects && op.Kind != Take, op.SpentAt != 0 && op.Kind != Sync, op.Receipt != "" && op.Kind != Refund && op.Kind != Sync:
		return invalidf("a %s can't have this extension", op.Kind)
	case op.RepeatedDenials != 0 && op.Kind != Take:
		return invalidf("only a take can report repeated denials")
	case op.SpentOverNS < 0 || op.SpentOverNS > op.SpentAt:
		return invalidf("the first token of a sync must be spent between 1970 and its last")
	case op.Receipt != "":
		_, err := op.Receipt.Charge()
		return err
	}
	return nil
}

func appendResultExtension(dst []byte, r *Result) []byte {
	w := &r.Windows
	flags := codec.FlagIf(r.Receipt != "", extResultReceipt) | codec.FlagIf(w.Step != 0, extResultWindows) |
		codec.FlagIf(w.Restore != 0, extResultRestore) | codec.FlagIf(r.Credits != 0, extResultCredits) |
		codec.FlagIf(r.RememberMS != 0, extResultRemember) | codec.FlagIf(r.Held != nil, extResultHeld)
	dst = binary.AppendUvarint(append(dst, extensionMark), uint64(flags))
	if r.Receipt != "" {
		dst = codec.AppendString(dst, string(r.Receipt))
	}
	if w.Step != 0 {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(w.Now)), uint64(w.End-w.Now))
		dst = binary.AppendUvarint(dst, uint64(w.Step))
	}
	if w.Restore != 0 {
		dst = binary.AppendUvarint(dst, w.Restore)
	}
	if r.Credits != 0 {
		dst = binary.AppendUvarint(dst, uint64(r.Credits))
	}
	if r.RememberMS != 0 {
		dst = binary.AppendUvarint(dst, uint64(r.RememberMS))
	}
	if r.Held != nil {
		dst = binary.AppendUvarint(dst, uint64(len(r.Held)))
		for _, tokens := range r.Held {
			dst = binary.AppendUvarint(dst, uint64(tokens))
		}
	}
	return dst
}

// readResultExtension decodes what follows the mark.
func readResultExtension(r *codec.Reader) (receipt Receipt, w Windows, credits int64, rememberMS uint16, held []int64) {
	flags := r.Uvarint()
	if flags == 0 || flags >= 2*extResultHeld {
		r.Fail(fmt.Errorf("unknown extension %#x", flags))
	}
	if flags&extResultReceipt != 0 {
		receipt = Receipt(r.Text())
	}
	if flags&extResultWindows != 0 {
		w.Now = r.Number(0, maxNumber)
		w.End, w.Step = w.Now+r.Number(0, maxNumber-1), r.Number(1, maxNumber)
	}
	if flags&extResultRestore != 0 {
		w.Restore = r.Uvarint()
	}
	if flags&extResultCredits != 0 {
		credits = r.Number(1, maxNumber)
	}
	if flags&extResultRemember != 0 {
		rememberMS = uint16(r.Number(1, math.MaxUint16))
	}
	if flags&extResultHeld != 0 {
		for range r.Number(1, math.MaxUint8) {
			held = append(held, r.Number(0, maxNumber))
		}
	}
	return receipt, w, credits, rememberMS, held
}
