package reads

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// A download is a reply of any size. The caller fetches it in pages, and the sender produces no more than was fetched. A
// page is its bytes, followed by the download's id as a little-endian u64. That is 0 on the last page.
const (
	pageBytes = 256 << 10 // forwarded takes share the connection
	idBytes   = 8
	// downloadIdleTime is how long a node keeps a download whose caller fetches nothing.
	downloadIdleTime = 2 * time.Minute
	maxDownloads     = 64
	// pageTimeout is long, because a shard is sorted before it is written. The mesh notices a dead node sooner.
	pageTimeout = time.Minute
)

// content writes some data once, and then frees it.
type content func(io.Writer) (int64, error)

// WriteTo calls c.
func (c content) WriteTo(w io.Writer) (int64, error) { return c(w) }

// downloads holds what other nodes are fetching from this one.
type downloads struct {
	mu     sync.Mutex
	byID   map[uint64]*download
	closed bool
}

type download struct {
	*io.PipeReader
	expiry *time.Timer
}

type pageRequest struct {
	ID     uint64 `json:"id"`
	Cancel bool   `json:"cancel,omitempty"`
}

// begin returns the first page of c.
func (ds *downloads) begin(ctx context.Context, c content) ([]byte, error) {
	r, w := io.Pipe()
	go func() {
		_, err := c(w)
		w.CloseWithError(err)
	}()
	id := rand.Uint64() | 1 // random, so that a restart doesn't reuse it
	if !ds.add(id, r) {
		r.Close()
		return nil, api.NewProblem(api.Overloaded, "too many listings and backups are in progress; try again")
	}
	return ds.page(ctx, id)
}

func (ds *downloads) add(id uint64, r *io.PipeReader) bool {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.closed || len(ds.byID) >= maxDownloads {
		return false
	}
	if ds.byID == nil {
		ds.byID = map[uint64]*download{}
	}
	ds.byID[id] = &download{r, time.AfterFunc(downloadIdleTime, func() { ds.end(id) })}
	return true
}

func (ds *downloads) page(ctx context.Context, id uint64) ([]byte, error) {
	ds.mu.Lock()
	d := ds.byID[id]
	ds.mu.Unlock()
	if d == nil {
		return nil, api.NewProblem(api.NoLeader, "a shard was read too slowly, or its node has restarted; try again")
	}
	d.expiry.Reset(downloadIdleTime)
	page, err := io.ReadAll(io.LimitReader(d, pageBytes))
	err = cmp.Or(err, ctx.Err())
	isLast := len(page) < pageBytes
	if err != nil || isLast {
		ds.end(id)
		id = 0
	}
	return binary.LittleEndian.AppendUint64(page, id), err
}

func (ds *downloads) end(id uint64) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if d := ds.byID[id]; d != nil {
		d.expiry.Stop()
		d.Close()
		delete(ds.byID, id)
	}
}

func (ds *downloads) close() {
	ds.mu.Lock()
	ds.closed = true
	ids := slices.Collect(maps.Keys(ds.byID))
	ds.mu.Unlock()
	for _, id := range ids {
		ds.end(id)
	}
}

func (ds *downloads) handlePage(ctx context.Context, req pageRequest) ([]byte, error) {
	if req.Cancel {
		ds.end(req.ID)
		return nil, nil
	}
	return ds.page(ctx, req.ID)
}

// download fetches the first page of a reply. The result fetches the rest.
func (r *Reader) download(ctx context.Context, from member.Member, shard uint32, method uint8, req any) (content, error) {
	var page []byte
	var id uint64
	fetch := func(method uint8, req any) error {
		ctx, cancel := context.WithTimeout(ctx, pageTimeout)
		defer cancel()
		b, err := rpc.CallBytes(ctx, r.cfg.Port, from, method, req)
		if err != nil {
			return readProblem(shard, from, err)
		}
		end := len(b) - idBytes
		if end < 0 {
			return readProblem(shard, from, io.ErrUnexpectedEOF)
		}
		page, id = b[:end], binary.LittleEndian.Uint64(b[end:])
		return nil
	}
	if err := fetch(method, rpc.GroupCall[any]{Group: shard, Request: req}); err != nil {
		return nil, err
	}
	return func(w io.Writer) (size int64, _ error) {
		for {
			n, err := w.Write(page)
			size += int64(n)
			if id == 0 {
				return size, err
			}
			if err == nil {
				err = fetch(rpc.MethodPage, pageRequest{ID: id})
			}
			if err != nil {
				r.cancelDownload(ctx, from, id)
				return size, err
			}
		}
	}, nil
}

// cancelDownload asks the sender to free a download, even if ctx has ended. If the call fails, the download expires.
func (r *Reader) cancelDownload(ctx context.Context, from member.Member, id uint64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = rpc.Call(ctx, r.cfg.Port, from, rpc.MethodPage, pageRequest{ID: id, Cancel: true}, nil)
}

// downloadAll is like download, for content that fits into memory.
func (r *Reader) downloadAll(ctx context.Context, m member.Member, id uint32, method uint8, req any) (*bytes.Buffer, error) {
	c, err := r.download(ctx, m, id, method, req)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	_, err = c.WriteTo(&b)
	return &b, err
}
