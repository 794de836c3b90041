package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
)

// snapshotIdleTimeout is how long a snapshot download may stall.
const snapshotIdleTimeout = time.Minute

// SaveSnapshot writes a backup of the cluster's policies and buckets to w, for use with [Client.RestoreSnapshot]. It
// includes the takes that this client or a node has served from memory, and the hashes of the access tokens, so that
// the tokens keep working after a restore into another cluster. The client's timeout does not apply. If SaveSnapshot
// fails, w may hold a partial snapshot, which can't be restored.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return c.saveSnapshot(ctx, w, "true")
}

// SaveSnapshotWithTokens is the same as [Client.SaveSnapshot].
func (c *Client) SaveSnapshotWithTokens(ctx context.Context, w io.Writer) error {
	return c.SaveSnapshot(ctx, w)
}

// SaveSnapshotWithoutTokens is like [Client.SaveSnapshot], but omits the access tokens. Use it to copy data to a
// cluster that must not accept them, such as a staging cluster.
func (c *Client) SaveSnapshotWithoutTokens(ctx context.Context, w io.Writer) error {
	return c.saveSnapshot(ctx, w, "false")
}

func (c *Client) saveSnapshot(ctx context.Context, w io.Writer, tokens string) error {
	req := &transport.Request{Method: http.MethodGet, Path: "/v1/snapshot", Query: url.Values{"tokens": {tokens}}}
	c.flushKey(ctx, "")
	return c.tryEachNode(ctx, func(ctx context.Context, node *transport.Node) (begun bool, err error) {
		body, err := node.Download(ctx, req, api.MediaSnapshot, snapshotIdleTimeout, snapshotIdleTimeout)
		if err != nil {
			return false, toClientError(err)
		}
		defer body.Close()
		if _, err = io.Copy(w, body); errors.Is(err, transport.ErrCutOff) {
			err = newError(ErrUnavailable, err, nil)
		}
		return true, err
	})
}

// RestoreSnapshot replaces all policies and buckets of the cluster with those of a snapshot, or changes
// nothing. Without force, it fails unless the cluster is empty. size is the snapshot's length in bytes.
// The client's timeout does not apply.
func (c *Client) RestoreSnapshot(ctx context.Context, snapshot io.ReaderAt,
	size int64, force bool) (restored api.Snapshot, err error) {
	return c.Restore(ctx, Restore{File: io.NewSectionReader(snapshot, 0, size), Force: force})
}

// Restore holds the arguments of [Client.Restore]. Set File to restore a snapshot file, or otherwise set Backup to the
// name of one of the [Client.Backups].
type Restore struct {
	File   *io.SectionReader
	Backup string
	// Force allows the restore to replace the data of a cluster that is in use. If the node is configured to save
	// backups, it first backs up the current data.
	Force bool
	// NeedsBackup makes the restore fail with [ErrConflict] if the current data can't be backed up. Without it, the
	// restore proceeds and reports the failure in [api.Snapshot.BackupError]. It has no effect on a node that saves no
	// backups.
	NeedsBackup bool
}

func (r *Restore) newRequest(method, path string, result *api.Snapshot) *jsonRequest {
	req := newJSONRequest(method, path)
	req.Result, req.Snapshot = result, r.File
	if r.Force {
		req.Query.Set("force", "true")
	}
	if r.NeedsBackup {
		req.Header.Set("Prefer", api.PreferBackup)
	}
	return req
}

// Restore restores a snapshot file or a backup, and returns a summary of the restored data. It works like
// [Client.RestoreSnapshot] or [Client.RestoreBackup], but accepts all options.
func (c *Client) Restore(ctx context.Context, r Restore) (restored api.Snapshot, err error) {
	if r.File == nil {
		return c.restoreBackup(ctx, r)
	}
	req := r.newRequest(http.MethodPut, "/v1/snapshot", &restored)
	err = c.tryEachNode(ctx, func(ctx context.Context, node *transport.Node) (bool, error) {
		return false, errorFromAttempt(node.Do(ctx, &req.Request))
	})
	return restored, err
}

// Backups lists the automatic backups at the responding node's backup destination. The client's timeout does not apply,
// because the node has to wait for the destination.
func (c *Client) Backups(ctx context.Context) (list api.BackupList, err error) {
	req := &transport.Request{Method: http.MethodGet, Path: "/v1/snapshot/backups", Result: &list}
	ctx, cancel := context.WithTimeout(ctx, snapshotIdleTimeout)
	defer cancel()
	err = c.tryEachNode(ctx, func(ctx context.Context, node *transport.Node) (bool, error) {
		return false, errorFromAttempt(node.Do(ctx, req))
	})
	return list, err
}

// RestoreBackup is like [Client.RestoreSnapshot] for one of the [Client.Backups]. Nodes may have different
// destinations, so it tries each node until one has the backup. If none has, the error is [ErrNotFound].
func (c *Client) RestoreBackup(ctx context.Context, name string, force bool) (restored api.Snapshot, err error) {
	return c.Restore(ctx, Restore{Backup: name, Force: force})
}

func (c *Client) restoreBackup(ctx context.Context, r Restore) (restored api.Snapshot, err error) {
	name := r.Backup
	if strings.Trim(name, ".") == "" || strings.Contains(name, "/") {
		return restored, toClientError(api.NewProblem(api.InvalidRequest, "%.100q is not the name of a backup; leave out its directory", name))
	}
	req := r.newRequest(http.MethodPost, "/v1/snapshot/backups/"+url.PathEscape(name)+"/restore", &restored)
	refreshCtx, cancel := context.WithTimeout(ctx, transport.AttemptTimeout)
	_ = c.dir.Refresh(refreshCtx) // to know all nodes
	cancel()
	var missing, refused error
	skipped := 0
	err = c.tryEachNode(ctx, func(ctx context.Context, node *transport.Node) (bool, error) {
		switch err := errorFromAttempt(node.Do(ctx, &req.Request)); {
		case errors.Is(err, ErrNotFound):
			missing = err
		case errors.Is(err, ErrConflict): // maybe only because of this node's destination
			if refused == nil || !strings.Contains(refused.Error(), err.Error()) {
				refused = errors.Join(refused, err)
			}
		default:
			skipped++
			return false, err
		}
		return false, ErrUnavailable
	})
	switch {
	case !errors.Is(err, ErrUnavailable):
	case refused != nil:
		err = refused
	case missing != nil && skipped > 0:
		err = fmt.Errorf("%w. Some nodes could not be queried", missing)
	case missing != nil:
		err = missing
	}
	return restored, err
}

// tryEachNode calls try for one node after another. It moves on only if try fails with [ErrUnavailable] before it has
// written any output.
func (c *Client) tryEachNode(ctx context.Context,
	try func(context.Context, *transport.Node) (begun bool, err error)) (err error) {
	if c.closed.Load() {
		return errClientClosed
	}
	ctx, cancel := c.untilClosed(context.WithCancel(ctx))
	defer cancel()
	for _, node := range c.dir.Nodes() {
		var begun bool
		if begun, err = try(ctx, node); begun || !errors.Is(err, ErrUnavailable) {
			break
		}
	}
	return err
}
