package wire

import (
	"cmp"
	"strings"
)

// A take with several budgets has a receipt for each. Its caller gets them as one text.

// ReceiptForNothing is the receipt of a zero [Charge].
const ReceiptForNothing Receipt = "\x00"

// receiptSeparator is between the budgets in the text of a receipt.
const receiptSeparator = "."

// JoinReceipts returns one text for the receipts of all budgets, or "" if none has any.
func JoinReceipts(receipts []Receipt) string {
	if cmp.Or(receipts...) == "" {
		return ""
	}
	text := make([]byte, 0, 256)
	for _, r := range receipts {
		text = append(cmp.Or(r, ReceiptForNothing).AppendText(text), receiptSeparator...)
	}
	return string(text[:len(text)-len(receiptSeparator)])
}

// Receipts has a receipt for each budget of a take.
type Receipts []Receipt

// ParseReceipts is the inverse of [JoinReceipts] and of [Receipt.Text]. Errors are [api.InvalidRequest] problems.
func ParseReceipts(text string) (receipts Receipts, _ error) {
	if text == "" {
		return nil, nil
	}
	for _, part := range strings.SplitN(text, receiptSeparator, MaxBudgets) {
		r, err := ParseReceipt(cmp.Or(part, text)) // an empty part is invalid, too
		if err != nil {
			return nil, err
		}
		receipts = append(receipts, r)
	}
	return receipts, nil
}

// CheckAlso returns a problem if the take had another number of further budgets than its refund.
func (rs Receipts) CheckAlso(n int) error {
	if len(rs) != 0 && len(rs) != 1+n {
		return invalidf("the receipt is from a take with %d in also, but the refund has %d; "+
			"send the take's policy, key and also", len(rs)-1, n)
	}
	return nil
}

// Price returns the cost of the take. If no budget has charged or recorded it, counted is false and the cost is 1.
func (rs Receipts) Price() (cost int64, costs Costs, counted bool) {
	for _, r := range rs {
		if c, _ := r.Charge(); c.Charged || c.Recorded { // ParseReceipts has checked it
			return max(1, c.Cost), c.Costs, true
		}
	}
	return 1, "", false
}
