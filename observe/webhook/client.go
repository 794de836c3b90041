// Package webhook delivers warnings as Standard Webhooks requests. A node has one [Client], which makes the requests,
// and one [Sender] for each shard that it leads, which schedules them. throttle.go limits how many requests may be in
// flight.
package webhook

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/outbox"
)

const (
	requestTimeout = 15 * time.Second // the least that the standard recommends
	dialTimeout    = 5 * time.Second
	maxResponse    = 64 << 10 // bytes of headers, and of the body

	// redialAfter is how long a failed connection stands for all attempts. So a backlog costs little while the receiver
	// is down.
	redialAfter = 500 * time.Millisecond
)

// Signer returns the result of [Secrets.Sign].
type Signer func(ctx context.Context, content []byte) (string, error)

// Client is safe for concurrent use.
type Client struct {
	http *http.Client
	sign Signer

	throttle throttle
	lastDial atomic.Pointer[dialFailure]
}

type dialFailure struct {
	url string
	at  time.Time
	err error
}

// NewClient returns a client. If transport is nil, it uses the network.
func NewClient(transport http.RoundTripper, sign Signer) *Client {
	if transport == nil {
		transport = &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext,
			TLSHandshakeTimeout: requestTimeout, MaxIdleConnsPerHost: 2 * maxOpen, IdleConnTimeout: time.Minute,
			MaxResponseHeaderBytes: maxResponse, DisableCompression: true,
		}
	}
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &Client{http: &http.Client{Transport: transport, CheckRedirect: noRedirects}, sign: sign}
}

// Close closes the connections, once all senders have stopped.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// NewRequest returns the request for one attempt. now is the time of day.
func NewRequest(ctx context.Context, to string, m outbox.Message, now time.Time, sign Signer) (*http.Request, error) {
	reached := time.Unix(0, m.Wall()).UTC().Truncate(time.Second)
	body, err := json.Marshal(api.Webhook{Type: api.WebhookWarning, Timestamp: reached, Data: m.Warning()})
	if err != nil {
		return nil, err
	}
	id, timestamp := m.ID().String(), strconv.FormatInt(now.Unix(), 10)
	signature, err := sign(ctx, append([]byte(id+"."+timestamp+"."), body...))
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(body))
	if err != nil {
		return nil, withoutURL(err)
	}
	req.Header = http.Header{
		"Content-Type": {"application/json"}, "User-Agent": {"rlstore"},
		"Webhook-Id": {id}, "Webhook-Timestamp": {timestamp}, "Webhook-Signature": {signature},
	}
	return req, nil
}

// post makes one attempt. Its errors are safe to log and to show.
func (c *Client) post(ctx context.Context, to string, m outbox.Message, now time.Time) error {
	if f := c.lastDial.Load(); f != nil && f.url == to && time.Since(f.at) < redialAfter {
		return f.err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := NewRequest(ctx, to, m, now, c.sign)
	if err != nil {
		return err
	}
	resp, err := c.http.Do(req)
	switch {
	case err != nil && ctx.Err() != nil:
		return timeout(fmt.Errorf("the receiver did not respond within %v", requestTimeout))
	case os.IsTimeout(err): // a busy server may not even accept the connection
		return timeout(withoutURL(err))
	case isDialError(err):
		c.lastDial.Store(&dialFailure{to, time.Now(), withoutURL(err)})
		return withoutURL(err)
	case err != nil:
		return withoutURL(err)
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, maxResponse) // so that the connection can be reused
	if resp.StatusCode/100 == 2 {
		return nil
	}
	return rejectionOf(resp, now)
}

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && (op.Op == "dial" || op.Op == "proxyconnect") || errors.As(err, new(*tls.CertificateVerificationError))
}

// withoutURL removes the URL from an error of net/http, and what it quotes from the response, which may repeat the URL.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	text := err.Error()
	if i := strings.IndexFunc(text, func(r rune) bool { return r == '"' || r < ' ' || r > '~' }); i >= 0 {
		text = strings.TrimSpace(text[:i])
	}
	return fmt.Errorf("%.200s", text)
}
