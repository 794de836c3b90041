package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	// maxIdleConns is enough for the batches of all shards, even if one node leads them all.
	maxIdleConns = 128
	// idleTimeout is how long an idle connection may be reused. Nodes close it after two minutes.
	idleTimeout = 90 * time.Second
	// maxResponse limits the body of a response. The largest is the list of policies: 10,000 of up to 64 KiB.
	maxResponse = 1 << 30
)

func newTransport(t *tls.Config) *http.Transport {
	d := &net.Dialer{Timeout: attemptTimeout, KeepAlive: 15 * time.Second}
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         d.DialContext,
		TLSClientConfig:     t,
		TLSHandshakeTimeout: attemptTimeout,
		MaxIdleConnsPerHost: maxIdleConns,
		IdleConnTimeout:     idleTimeout,
		DisableCompression:  true,
		WriteBufferSize:     64 << 10,
		ReadBufferSize:      64 << 10,
	}
}

// roundTrip sends a request to a node, with the token. All requests go through it.
func (c *Client) roundTrip(req *http.Request) (*http.Response, error) {
	token := c.authorization.Load()
	if token != nil {
		req.Header["Authorization"] = *token
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, connectionError(req.URL, err)
	}
	if resp.StatusCode != http.StatusUnauthorized || !c.tokenChanged(token) {
		return resp, nil
	}
	resp.Body.Close()
	if req.GetBody != nil {
		if req.Body, err = req.GetBody(); err != nil {
			return nil, err
		}
	}
	return c.roundTrip(req)
}

// openStream sends a GET request to one node, and returns the response body, which has the given media type.
func (c *Client) openStream(ctx context.Context, u *url.URL, media string, header http.Header) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, newError(ErrInvalidRequest, err, nil)
	}
	maps.Copy(req.Header, header)
	resp, err := c.roundTrip(req)
	if err != nil {
		return nil, newError(ErrUnavailable, err, nil)
	}
	got, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if resp.StatusCode == http.StatusOK && got == media {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return nil, newError(ErrInvalidRequest, &notANodeError{u.Redacted(), fmt.Errorf("it sent %.40q instead of %s", got, media)}, nil)
	}
	var buf bytes.Buffer
	if err := readBody(&buf, resp); err != nil {
		return nil, newError(ErrUnavailable, err, nil)
	}
	return nil, problemError(parseProblem(resp, buf.Bytes()))
}

// readBody reads the body of a response.
func readBody(buf *bytes.Buffer, resp *http.Response) error {
	if n := resp.ContentLength; n > 0 && n <= api.MaxBody {
		buf.Grow(int(n) + bytes.MinRead)
	}
	n, err := buf.ReadFrom(io.LimitReader(resp.Body, maxResponse+1))
	if err == nil && n > maxResponse {
		err = fmt.Errorf("the response is larger than %d bytes", maxResponse)
	}
	return err
}

// parseProblem returns the problem in an unsuccessful response. A response without a problem document comes from
// an intermediary such as a proxy. Its outcome is unknown, unless the status blames the request.
func parseProblem(resp *http.Response, body []byte) *api.Problem {
	p := decodeProblem(body)
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if media != api.MediaProblem || p == nil {
		code := api.OutcomeUnknown
		switch s := resp.StatusCode; {
		case bytes.Contains(body, []byte("HTTP request to an HTTPS server")): // sent by net/http
			return api.NewProblem(api.InvalidRequest, "this node uses TLS; use https://%s", resp.Request.URL.Host)
		case s == http.StatusUnauthorized:
			code = api.Unauthorized
		case s == http.StatusForbidden:
			code = api.Forbidden
		case s == http.StatusNotFound:
			code = api.NotFound
		case s == http.StatusTooManyRequests:
			code = api.TooManyRequests
		case s >= 300 && s < 400:
			code = api.InvalidRequest
			body = []byte("redirects are not followed; use the final address as the endpoint: " + resp.Header.Get("Location"))
		case s >= 400 && s < 500:
			code = api.InvalidRequest
		}
		p = api.NewProblem(code, "%s responded with %s: %.200q", resp.Request.URL.Host, resp.Status, body)
	}
	if s, err := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 16); err == nil {
		p.RetryAfter = time.Duration(s) * time.Second
	}
	return p
}

// decodeProblem decodes a problem document. It returns nil if body is something else.
func decodeProblem(body []byte) *api.Problem {
	p := new(api.Problem)
	if json.Unmarshal(body, p) != nil || p.Code == "" {
		return nil
	}
	if p.Outcome != api.NotApplied && p.Outcome != api.Unknown {
		p.Outcome = p.Code.Info().Outcome
	}
	return p
}
