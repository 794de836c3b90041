package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"time"
)

var (
	// ErrCutOff wraps any error that occurs while reading a download.
	ErrCutOff = errors.New("the download is incomplete")

	errStalled = errors.New("timed out")
)

// Download sends a request, and returns the body of the response, which has the given media type. The node must
// respond within headerTimeout, and each read must end within readTimeout. The time between reads doesn't count.
func (n *Node) Download(ctx context.Context, r *Request, media string,
	headerTimeout, readTimeout time.Duration) (*Download, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	watchdog := time.AfterFunc(headerTimeout, func() { cancel(errStalled) })
	defer watchdog.Stop()
	resp, err := n.open(ctx, r, media)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	return &Download{resp.Header, resp.Body, ctx, cancel, watchdog, readTimeout}, nil
}

func (n *Node) open(ctx context.Context, r *Request, media string) (*http.Response, error) {
	req, err := n.newRequest(ctx, r)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", media)
	resp, err := n.transport.roundTrip(n.transport.http, req)
	if err != nil {
		return nil, err
	}
	got, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if resp.StatusCode == http.StatusOK && got == media {
		n.gateway.nodeAnswered(r.Path)
		return resp, nil
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return nil, &NotANodeError{req.URL.Redacted(), fmt.Errorf("it sent %.40q instead of %s", got, media)}
	}
	body, err := readBody(resp)
	if err != nil {
		return nil, err
	}
	_, err = n.failure(r.Path, resp, body)
	return nil, err
}

// Download reads the body of a response. Its watchdog cancels the request if a read takes too long.
type Download struct {
	Header http.Header

	body        io.ReadCloser
	ctx         context.Context
	cancel      context.CancelCauseFunc
	watchdog    *time.Timer
	readTimeout time.Duration
}

func (d *Download) Read(p []byte) (int, error) {
	d.watchdog.Reset(d.readTimeout)
	defer d.watchdog.Stop()
	n, err := d.body.Read(p)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("%w: %w", ErrCutOff, cmp.Or(context.Cause(d.ctx), err))
	}
	return n, err
}

func (d *Download) Close() error {
	defer d.cancel(nil)
	return d.body.Close()
}
