package reads

import (
	"context"
	"io"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// SaveShards passes the state of each shard for a backup to add, which must call its WriteTo. If a shard forks after
// that, its child is left out.
func (sc *Scan) SaveShards(ctx context.Context, add func(shard uint32, file io.WriterTo) error) error {
	const saved = 1 // a shard takes one step
	r := sc.reader
	var file content
	read := func(id uint32, st step) (int, error) {
		local := func(s Shard) (err error) {
			file, err = r.save(ctx, s, st.expectation)
			return err
		}
		remote := func(m member.Member) (err error) {
			file, err = r.download(ctx, m, id, rpc.MethodSaveShard, st.expectation)
			return err
		}
		return saved, r.tryAssignedNodes(id, leaderLast, local, remote)
	}
	use := func(id uint32) error { return add(id, file) }
	return sc.walk(ctx, saved, read, use)
}

func (r *Reader) save(_ context.Context, s Shard, e expectation) (content, error) {
	if err := r.check(s, e); err != nil {
		return nil, err
	}
	capture := s.Machine.Capture().ForBackup()
	if err := r.check(s, e); err != nil {
		capture.Release()
		return nil, err
	}
	return func(w io.Writer) (int64, error) {
		defer capture.Release()
		return capture.WriteTo(w)
	}, nil
}
