package dashboard

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/limiter/guard"
)

// pageRequest is one request for a page. Templates read its exported fields.
type pageRequest struct {
	*http.Request
	Page    string     // name of the template
	Token   *api.Token // nil while auth is off
	Data    any
	Problem *api.Problem
	Status  clusterStatus // empty until the visitor is authorized

	PoliciesMayBeOld bool // the page lists policies that the catalog's leader hasn't confirmed
	IsHostRefused    bool // by the check for DNS rebinding

	api         http.Handler
	searchUsage SearchUsage
	secret      string
	identity    guard.Identity
	response    http.ResponseWriter
	rejected    form
	route       string       // Page, before an error or a question has replaced it
	sawOutage   *atomic.Bool // shared by the copies of this request; nil on the login page
	ifRevision  uint64       // if not 0, a change fails if its override has changed since this policy revision
}

// CanWrite reports whether the visitor may reset buckets and add overrides.
func (req *pageRequest) CanWrite() bool {
	return req.Token == nil || access.HasRole(req.Token, api.RoleWrite)
}

// SeesCluster reports whether the visitor may see the state of the nodes.
func (req *pageRequest) SeesCluster() bool { return req.Token == nil || len(req.Token.Namespaces) == 0 }

// authorize sets req.identity and req.Token, or returns why the visitor can't use the dashboard.
func (d *dashboard) authorize(req *pageRequest) error {
	identity, err := d.guard.Check(req.apiRequest(), api.RoleRead, access.Namespaced)
	req.identity = identity
	if d.guard.AuthEnabled() {
		req.Token = identity.Token
	} else if err != nil && api.AsProblem(err).Code == api.Forbidden { // the API's advice is for programs
		req.IsHostRefused = true
		return api.NewProblem(api.Forbidden, "this cluster doesn't require access tokens, so the dashboard "+
			"refuses the host name %.100q to protect against DNS rebinding. Open it by IP address, as localhost "+
			"or under the name in the node's --http-advertise, or log in with a valid access token", req.Host)
	}
	return err
}

// apiRequest returns a request to the API with the visitor's address, host and token.
func (req *pageRequest) apiRequest() *http.Request {
	r := req.WithContext(req.Context()) // a shallow copy
	r.Header = http.Header{
		"Content-Type": {api.MediaJSON}, "Origin": req.Header["Origin"], "Sec-Fetch-Site": {"same-origin"},
		"User-Agent": req.Header["User-Agent"], // the check for DNS rebinding needs it to recognize a browser's reads
	}
	if req.secret != "" {
		r.Header.Set("Authorization", "Bearer "+req.secret)
	}
	if req.ifRevision != 0 {
		r.Header.Set("If-Match", strconv.Quote(strconv.FormatUint(req.ifRevision, 10)))
		r.Header.Set(api.HeaderScope, api.ScopeOverrides)
	}
	return r
}

// send calls the API's handler in this process, and returns the response body or the problem.
func (req *pageRequest) send(method, target string, body any) ([]byte, error) {
	text, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	r, w := req.apiRequest(), &responseBuffer{header: http.Header{}}
	path, query, _ := strings.Cut(target, "?")
	r.Method, r.URL = method, &url.URL{Path: path, RawQuery: query}
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(text)), int64(len(text))
	req.api.ServeHTTP(w, r)
	if w.status >= http.StatusInternalServerError {
		req.noteOutage()
	}
	return w.Bytes(), w.problem()
}

// responseBuffer is an [http.ResponseWriter] that keeps the response in memory.
type responseBuffer struct {
	bytes.Buffer
	header http.Header
	status int // 0 if the handler didn't set one, which means 200
}

func (w *responseBuffer) Header() http.Header    { return w.header }
func (w *responseBuffer) WriteHeader(status int) { w.status = status }
func (w *responseBuffer) Flush()                 {} // the stream of events ends if it can't flush

// problem returns the error in the response, or nil.
func (w *responseBuffer) problem() error {
	if w.status < 300 {
		return nil
	}
	problem := new(api.Problem)
	if err := json.Unmarshal(w.Bytes(), problem); err != nil {
		return err
	}
	return problem
}

// sendJSON is like send, but decodes the response into answer.
func (req *pageRequest) sendJSON(method, target string, body, answer any) error {
	text, err := req.send(method, target, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, answer)
}

func (req *pageRequest) get(target string, answer any) error {
	return req.sendJSON(http.MethodGet, target, nil, answer)
}

// policy returns the document of a policy.
func (req *pageRequest) policy(name string) (p api.Policy, err error) {
	if err := policy.CheckName(name); err != nil { // the name becomes part of a URL
		return p, err
	}
	err = req.get("/v1/policies/"+name, &p)
	return p, err
}

// listPolicies gets a page of policies, if need be without the catalog's leader.
func (req *pageRequest) listPolicies(query string, list *api.PolicyList) error {
	err := req.get("/v1/policies?"+query, list)
	if err != nil && api.AsProblem(err).Code == api.NoLeader {
		err = req.get("/v1/policies?consistency=stale&"+query, list)
		req.PoliciesMayBeOld = err == nil
	}
	return err
}

// within returns a copy of req whose calls to the API end after a timeout.
func (req *pageRequest) within(timeout time.Duration) (*pageRequest, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(req.Context(), timeout)
	hurried := *req
	hurried.Request = req.WithContext(ctx)
	return &hurried, cancel
}
