package audit

import (
	"context"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// Reset writes a line about a reset or an unblock. line says who asked for it and when, and err is its result.
func (l *Log) Reset(line Line, policy string, op *wire.Op, err error) {
	line.Action, line.Change = op.Kind.String(), Change{Policy: policy, Key: op.Key, KeepUsage: op.KeepUsage}
	l.writeOp(line, err)
}

// writeOp writes the line of an operation. Like other changes, one that is rejected for its token gets no line. Nor does
// one that is sent on to the leader, whose log will have it.
func (l *Log) writeOp(line Line, err error) {
	if err != nil {
		switch api.AsProblem(err).Code {
		case api.Unauthorized, api.Forbidden, api.NotLeader:
			return
		}
	}
	line.SetResult(err)
	l.Write(line)
}

// WatchResets returns a store that logs the resets among its requests.
func (l *Log) WatchResets(store adapter.Store) adapter.Store { return watchedStore{store, l} }

type watchedStore struct {
	store adapter.Store
	log   *Log
}

func (s watchedStore) Decide(ctx context.Context, who adapter.Identity, requests []adapter.Request) []adapter.Result {
	results := s.store.Decide(ctx, who, requests)
	for i := range requests {
		if r := &requests[i]; r.Kind == wire.Reset {
			line := Line{Time: time.Now().UTC().Format(time.RFC3339Nano), By: who.Caller().Token}
			if remote, ok := who.(interface{ RemoteAddress() string }); ok {
				line.Address = remote.RemoteAddress()
			}
			policy, _, _ := strings.Cut(r.Policy, " ") // the rest is the limit, which a reset ignores
			s.log.Reset(line, policy, &r.Op, results[i].Err)
		}
	}
	return results
}
