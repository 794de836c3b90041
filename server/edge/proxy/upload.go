package proxy

import (
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// discardTime is how long a visitor may keep uploading after its response. Closing the connection immediately would
// reset it, which can destroy the response.
const discardTime = time.Second

// upload is a request body that remembers how reading it has ended.
type upload struct {
	body                        io.Reader
	isDone, hasFailed, isClosed atomic.Bool
}

// Close only stops the forwarding. Closing the server's body would wait for the visitor to send the rest, and so delay
// an early response. The server closes it after the handler.
func (u *upload) Close() error {
	u.isClosed.Store(true)
	return nil
}

func (u *upload) Read(b []byte) (int, error) {
	if u.isClosed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	n, err := u.body.Read(b)
	if err == io.EOF {
		u.isDone.Store(true)
	} else if err != nil {
		u.hasFailed.Store(true)
	}
	return n, err
}

func (u *upload) isUnfinished() bool { return u != nil && !u.isDone.Load() }

func (u *upload) isBroken() bool { return u != nil && u.hasFailed.Load() }

func (x *exchange) discardUpload() {
	if x.upload.isUnfinished() {
		rc := http.NewResponseController(x.w)
		_ = rc.Flush()
		_ = rc.SetReadDeadline(time.Now().Add(discardTime))
		_, _ = io.Copy(io.Discard, x.upload.body)
	}
}
