package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
)

// snapshotIdleTimeout is how long a snapshot download may stall.
const snapshotIdleTimeout = time.Minute

// SaveSnapshot writes a snapshot of the cluster to w: its policies and buckets. The client's timeout does
// not apply. If SaveSnapshot fails, w may hold a partial snapshot, which can't be restored.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	if c.closed.Load() {
		return errClientClosed
	}
	ctx, cancel := c.untilClosed(context.WithCancel(ctx))
	defer cancel()
	var err error
	for _, node := range c.dir.Nodes() {
		var begun bool
		if begun, err = c.saveSnapshot(ctx, node, w); begun || !errors.Is(err, ErrUnavailable) {
			return err
		}
	}
	return err
}

// saveSnapshot gets a snapshot from one node. begun reports whether anything may have been written to w.
func (c *Client) saveSnapshot(ctx context.Context, from *transport.Node, w io.Writer) (begun bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watchdog := time.AfterFunc(snapshotIdleTimeout, cancel)
	defer watchdog.Stop()
	stream, err := from.Open(ctx, &transport.Request{Method: http.MethodGet, Path: "/v1/snapshot"}, api.MediaSnapshot)
	if err != nil {
		return false, requestError(false, err)
	}
	defer stream.Close()
	body := &watchedReader{r: stream, watchdog: watchdog}
	_, err = io.Copy(w, body)
	if body.err != nil {
		return true, newError(ErrUnavailable, fmt.Errorf("the snapshot is incomplete: %w", body.err), nil)
	}
	return true, err
}

// watchedReader resets a timer with each read, and remembers an error.
type watchedReader struct {
	r        io.Reader
	watchdog *time.Timer
	err      error
}

func (w *watchedReader) Read(p []byte) (int, error) {
	w.watchdog.Reset(snapshotIdleTimeout)
	n, err := w.r.Read(p)
	if err != io.EOF {
		w.err = err
	}
	return n, err
}

// RestoreSnapshot replaces all policies and buckets of the cluster with those of a snapshot, or changes
// nothing. Without force, it fails unless the cluster is empty. size is the snapshot's length in bytes.
// The client's timeout does not apply.
func (c *Client) RestoreSnapshot(ctx context.Context, snapshot io.ReaderAt,
	size int64, force bool) (restored api.Snapshot, err error) {
	if c.closed.Load() {
		return restored, errClientClosed
	}
	ctx, cancel := c.untilClosed(context.WithCancel(ctx))
	defer cancel()
	req := newJSONRequest(http.MethodPut, "/v1/snapshot")
	req.Result, req.Snapshot = &restored, io.NewSectionReader(snapshot, 0, size)
	if force {
		req.Query.Set("force", "true")
	}
	for _, node := range c.dir.Nodes() {
		if err = requestError(node.Do(ctx, &req.Request)); !errors.Is(err, ErrUnavailable) {
			return restored, err
		}
	}
	return restored, err
}
