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
	io.ReadCloser
	isDone, hasFailed atomic.Bool
}

func (u *upload) Read(b []byte) (int, error) {
	n, err := u.ReadCloser.Read(b)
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
		_, _ = io.Copy(io.Discard, x.upload)
	}
}
