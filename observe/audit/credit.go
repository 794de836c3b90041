package audit

import "github.com/rlstore/rlstore/internal/wire"

// Credit writes the line for an operation that adds or voids credits. line says who sent it. res is valid if err is nil.
func (l *Log) Credit(line Line, policy string, op *wire.Op, res *wire.Result, err error) {
	g := op.Grant.API(op.Key)
	line.Action, line.Change = "credit-add", Change{
		Policy: policy, Key: g.Key, Grant: g.ID, Amount: g.Amount, ExpiresAt: g.ExpiresAt, Reason: g.Reason,
		Duplicate: err == nil && res.Duplicate,
	}
	if op.Kind == wire.VoidCredits {
		if line.Action = "credit-void"; err == nil {
			line.Amount = res.Grant.Voided
		}
	}
	l.writeOp(line, err)
}
