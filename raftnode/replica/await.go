package replica

import (
	"context"

	"github.com/hashicorp/raft"
)

// errorChan returns a channel that receives f's error. If the state machine failed to apply the entry,
// that counts as an error, too.
//
// Workaround "lost answers": after a shutdown, the library may never answer f. So the reader of
// the channel must be able to give up, and the goroutine that waits for f may never exit.
func errorChan(f raft.Future) <-chan error {
	ch := make(chan error, 1)
	go func() {
		err := f.Error()
		if a, ok := f.(raft.ApplyFuture); ok && err == nil {
			err, _ = a.Response().(error)
		}
		ch <- err
	}()
	return ch
}

// Await returns f's error, or ctx's error if ctx ends first.
func Await(ctx context.Context, f raft.Future) error {
	select {
	case err := <-errorChan(f):
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
