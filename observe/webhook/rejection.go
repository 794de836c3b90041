package webhook

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

const maxRetryAfter = time.Hour

// rejection is a failed attempt that says something about the receiver's load.
type rejection struct {
	error
	isOverload, isTimeout bool
	retryAfter            time.Duration // 0 to maxRetryAfter
}

// rejectionIn returns the zero value if err is no rejection.
func rejectionIn(err error) rejection {
	r, _ := errors.AsType[rejection](err)
	return r
}

func timeout(err error) rejection { return rejection{error: err, isOverload: true, isTimeout: true} }

// rejectionOf returns the error for a response that is no success. now is the time of day.
func rejectionOf(resp *http.Response, now time.Time) rejection {
	r := rejection{retryAfter: retryAfter(resp.Header, now)}
	switch resp.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		r.isOverload = true
	}
	var detail string
	if resp.StatusCode/100 == 3 {
		detail = ", and redirects aren't followed"
	} else if r.retryAfter > 0 {
		detail = fmt.Sprintf(", and its Retry-After causes a wait of %v", r.retryAfter.Round(time.Second))
	}
	r.error = fmt.Errorf("the receiver responded with status %d%s", resp.StatusCode, detail)
	return r
}

// retryAfter returns 0 if the header is missing or malformed.
func retryAfter(h http.Header, now time.Time) time.Duration {
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	until, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	if sent, err := http.ParseTime(h.Get("Date")); err == nil { // the receiver's clock may be wrong
		now = sent
	}
	return min(max(0, until.Sub(now)), maxRetryAfter)
}
