package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// usageIdleTimeout is how long a node may send nothing while it lists usage. Millions of keys take several seconds.
const usageIdleTimeout = time.Minute

// Usage returns how much each key of a policy has used, for billing or reporting. Rows are sorted by the fraction of
// the limit used, highest first. They include every take that the cluster confirmed before the call, as well as takes
// that this client or a node served from memory.
//
// A large policy takes seconds to list, so the client's timeout only limits how long Usage retries while the cluster
// is unavailable. To limit the whole call, give ctx a deadline.
func (c *Client) Usage(ctx context.Context, q api.UsageQuery) (list api.UsageList, err error) {
	c.flushTag(ctx, q.Policy, cmp.Or(api.Tag(q.Key), q.Tag))
	return downloadJSON[api.UsageList](ctx, c, "/v1/usage", usageParameters(q))
}

// KeyUsage is like [Client.Usage], but fails with [ErrInvalidRequest] if q.Key is empty, where Usage would list all
// keys. Use it to show customers their own usage.
func (c *Client) KeyUsage(ctx context.Context, q api.UsageQuery) (api.UsageList, error) {
	if err := toClientError(api.CheckKey(q.Key)); err != nil {
		return api.UsageList{}, err
	}
	return c.Usage(ctx, q)
}

// downloadJSON is like [Client.downloadList], and decodes the answer.
func downloadJSON[T any](ctx context.Context, c *Client, path string, query url.Values) (list T, err error) {
	var body bytes.Buffer
	err = c.downloadList(ctx, path, query, api.MediaJSON, func(r *transport.Download) (bool, error) {
		body.Reset()
		_, err := body.ReadFrom(r)
		return false, err
	})
	if err != nil {
		return list, err
	}
	if err := json.Unmarshal(body.Bytes(), &list); err != nil {
		return *new(T), newError(ErrUnavailable, fmt.Errorf("the list is not valid: %w", err), nil)
	}
	return list, nil
}

// UsageCSV is like [Client.Usage], but writes CSV to w. Without q.Limit, it writes all rows, in any order.
//
// If it fails, w may hold some of the rows. They look like a whole file, so discard them. The exception is an
// [*IncompleteError]: w then holds all rows that are available.
func (c *Client) UsageCSV(ctx context.Context, q api.UsageQuery, w io.Writer) error {
	_, err := c.ExportUsage(ctx, q, w)
	return err
}

// ExportUsage is like [Client.UsageCSV], but also returns [api.UsageList.EndedBy]. A recurring export can pass that
// time as its next q.EndedAfter to receive each row once. The time is zero if q sets neither EndedAfter nor EndedBy,
// and after any error but an [*IncompleteError], which only says that tokens of q.Key may have counted as overflow.
func (c *Client) ExportUsage(ctx context.Context, q api.UsageQuery, w io.Writer) (endedBy time.Time, err error) {
	c.flushTag(ctx, q.Policy, cmp.Or(api.Tag(q.Key), q.Tag))
	err = c.downloadList(ctx, "/v1/usage", usageParameters(q), api.MediaCSV, func(r *transport.Download) (bool, error) {
		endedBy, _ = time.Parse(time.RFC3339, r.Header.Get(api.HeaderEndedBy))
		_, err := io.Copy(w, r)
		if reasons := r.Header.Values(api.HeaderIncomplete); err == nil && len(reasons) > 0 {
			err = &IncompleteError{reasons}
		}
		return true, err
	})
	// The next export must not skip rows that failed. Overflow is permanent, so repeating an export wouldn't help.
	if _, isIncomplete := errors.AsType[*IncompleteError](err); err != nil && !isIncomplete {
		return time.Time{}, err
	}
	return endedBy, err
}

// IncompleteError means that [Client.UsageCSV] has written its rows, but some may be missing or too low.
type IncompleteError struct {
	Reasons []string // see [api.UsageList.Incomplete]
}

func (e *IncompleteError) Error() string {
	return "the list may be incomplete: " + strings.Join(e.Reasons, " ")
}

// downloadList passes a node's answer to read. It retries during an outage, until read reports that it has begun to
// write output.
func (c *Client) downloadList(ctx context.Context, path string, query url.Values, media string,
	read func(*transport.Download) (begun bool, err error)) error {
	req := &transport.Request{Method: http.MethodGet, Path: path, Query: query}
	var begun bool
	try := func(ctx context.Context, node *transport.Node) (bool, error) {
		body, err := node.Download(ctx, req, media, usageIdleTimeout, usageIdleTimeout)
		if err != nil {
			return false, toClientError(err)
		}
		defer body.Close()
		if begun, err = read(body); errors.Is(err, transport.ErrCutOff) {
			err = newError(ErrUnavailable, err, nil)
		}
		return begun, err
	}
	retrying, cancel := c.withTimeout(ctx)
	defer cancel()
	var wait backoff.Backoff
	for {
		err := c.tryEachNode(ctx, try)
		if begun || !errors.Is(err, ErrUnavailable) || transport.IsPermanentAtNode(err) || c.closed.Load() ||
			backoff.Sleep(retrying, wait.Next(0)) != nil {
			return err
		}
	}
}

// withoutEmpty returns the query parameters that have a value, because nodes reject empty filters.
func withoutEmpty(parameters map[string]string) url.Values {
	values := url.Values{}
	for name, value := range parameters {
		if value != "" {
			values.Set(name, value)
		}
	}
	return values
}

func usageParameters(q api.UsageQuery) url.Values {
	values := withoutEmpty(map[string]string{
		"policy": q.Policy, "limit_name": q.LimitName, "prefix": q.Prefix, "key": q.Key, "above": q.Above,
		"window": q.Window, "search": q.Search, "tag": q.Tag, "ended_after": q.EndedAfter, "ended_by": q.EndedBy,
	})
	if q.Limit != 0 {
		values.Set("limit", strconv.Itoa(q.Limit))
	}
	if q.Wide {
		values.Set("wide", "true")
	}
	return values
}

// ImportUsage sets how much keys have used in the current window, for example when you migrate from another system. It
// replaces their usage, so it is safe to repeat.
//
// Check the result's Errors even if err is nil. If a row is invalid, no row is imported. Valid rows can also fail
// one by one, for example if bucket memory is full.
func (c *Client) ImportUsage(ctx context.Context, in api.UsageImport) (api.UsageImportResult, error) {
	req := newJSONRequest(http.MethodPost, "/v1/usage")
	req.JSON, req.ReadOnly, req.timeout = in, in.DryRun, slowAttemptTimeout
	for i, row := range in.Usage {
		if !utf8.ValidString(row.Key) { // JSON would turn it into another key
			req.err = toClientError(api.NewProblem(api.InvalidRequest, "the key of row %d is not valid UTF-8", i))
			break
		}
	}
	if !in.DryRun { // later reports would add to the imported numbers
		c.flushKey(ctx, in.Policy)
	}
	return sendAndDecode[api.UsageImportResult](ctx, c, req)
}
