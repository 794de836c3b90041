package membucket

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func takeWithID(id int) *wire.Op {
	op := takeOp(1)
	op.RequestID = fmt.Sprint("disposable:", id)
	return op
}

func TestEachAttemptIsRememberedForTheFullPeriodAndThenForgotten(t *testing.T) {
	const steps = 10 // per period
	table := newTestTable()
	remembered := func(id int) int { return len(table.attempts.before("p", takeWithID(id))) }
	for id := range 5 * steps {
		table.at(instant(1).add(time.Duration(id) * forgetAttemptIn / steps))
		table.NoteAttempt("p", takeWithID(id), LostOp{Outcome: new(Outcome)})
		table.NoteAttempt("p", takeWithID(id-1), LostOp{Outcome: new(Outcome)}) // a second attempt
		if id >= steps {
			testutil.Equal(t, "attempts from one period ago", remembered(id-steps), 2)
		}
		testutil.Equal(t, "attempts from three periods ago", remembered(id-3*steps), 0)
	}
}
