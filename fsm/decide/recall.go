package decide

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

var (
	errNothingSaved = api.NewProblem(api.NotFound, "this shard has no answer to an earlier attempt")
	errSkipped      = api.NewProblem(api.NotLeader, "another shard may have the answer to this request_id; send it in a new batch")
)

// recall answers the operations of a batch from the saved results of their request ids, whoever owns their slots. It
// changes nothing; see [wire.Batch.Recall].
func (d *Decider) recall(in *Batch) error {
	ops, err := in.decodeAll()
	if err != nil {
		return err
	}
	results, problems, retries := make([]bucket.Result, in.N), make([]*api.Problem, in.N), 0
	for i := range ops {
		found, reused := d.replay(&ops[i], &results[i])
		if problems[i] = errNothingSaved; found {
			problems[i] = reused
			retries++
		}
	}
	if first := cmp.Or(problems...); in.Atomic && first != nil {
		if 0 < retries && retries < in.N {
			first = errPartialRetry
		}
		d.reply.addProblem(first, in.N)
		return nil
	}
	for i := range ops {
		if problems[i] != nil {
			d.reply.addProblem(problems[i], 1)
		} else {
			results[i].FitTo(&ops[i])
			d.reply.add(&results[i])
		}
	}
	return nil
}

// failUnlessRetry fails a request whose budgets don't belong together, unless all of them have saved results. A policy may
// have gained a pool since.
func (r *request) failUnlessRetry(problem *api.Problem) {
	for i := range r.steps {
		s := &r.steps[i]
		if found, reused := r.replay(s.op, &s.res); !found || reused != nil || !formats.RecalledAnswers.In(r.Store.Format) {
			r.failAll(problem)
			return
		}
		s.res.FitTo(s.op)
	}
}
