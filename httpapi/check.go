package httpapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/keyhash"
	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/wire"
)

// checkPath starts the URLs at which proxies ask about the requests of end users.
const checkPath = "/v1/check/"

// endUserRequest is the context key for the request that a proxy has passed on.
type endUserRequest struct{}

// fromProxy replaces a request with one that has only the path and the proxy's access token. End users control the
// rest. If that could make a check fail, a proxy that fails open would let them through. Only [Handler.check] sees the
// original.
func fromProxy(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, original *http.Request) {
		r := http.Request{
			Method: http.MethodGet, URL: &url.URL{Path: original.URL.Path}, Host: "localhost", Body: http.NoBody,
			RemoteAddr: original.RemoteAddr,
		}
		if tokens := original.Header[api.HeaderToken]; len(tokens) > 0 {
			// A proxy that adds its header without removing the end user's puts it last.
			r.Header = http.Header{"Authorization": {"Bearer " + tokens[len(tokens)-1]}}
		}
		if original.ContentLength != 0 {
			// Otherwise, net/http waits for the body before it responds, and some proxies only pass on its length.
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(original.Context(), endUserRequest{}, original)))
	})
}

// check takes one token of each policy in the path for an end user's request. Like several middlewares, the policies
// decide in order, the first denial ends the request, and nobody is billed for a request that doesn't pass.
func (h *Handler) check(w http.ResponseWriter, r *request) error {
	original := r.Context().Value(endUserRequest{}).(*http.Request)
	names, err := checkedPolicies(r.URL.Path)
	if err != nil {
		return err
	}
	// A take must get its answer even if the proxy hangs up for its end user, so that it can be refunded.
	connection := r.ctx
	r.ctx = context.WithoutCancel(connection)
	if deadline, ok := connection.Deadline(); ok {
		var cancel context.CancelFunc
		r.ctx, cancel = context.WithDeadline(r.ctx, deadline)
		defer cancel()
	}
	var report limitheader.Report
	var passed []*result
	for _, name := range names {
		res, err := h.checkOne(r, name, original)
		if err == ErrFailOpen {
			continue
		}
		if err != nil {
			h.refundBilled(r, passed)
		}
		if err == errNoKey { // nginx tells this from a denial by the missing Retry-After
			respondLine(w, http.StatusForbidden, "The request has no key for the rate limit.")
			return nil
		} else if err != nil {
			return err
		}
		report = h.report(r, report, res, nil)
		if !res.Allowed(res.set) {
			h.refundBilled(r, passed)
			report.SetIn(w.Header(), limitheader.Report{})
			res.setRetryAfter(w.Header())
			respondLine(w, denyStatus(original.URL.RawQuery), "Too many requests. Try again later.")
			return nil
		}
		passed = append(passed, res)
	}
	if connection.Err() == context.Canceled {
		h.refundBilled(r, passed)
		respondLine(w, limitheader.StatusCallerLeft, "The request was canceled.")
		return nil
	}
	report.SetIn(w.Header(), limitheader.Report{})
	respondLine(w, http.StatusOK, "Allowed.")
	return nil
}

// checkedPolicies returns the names in the path of a check.
func checkedPolicies(path string) ([]string, error) {
	names := strings.SplitN(strings.TrimPrefix(path, checkPath), ",", api.MaxChecks+1)
	if len(names) > api.MaxChecks {
		return nil, api.NewProblem(api.InvalidRequest, "a check can name at most %d policies", api.MaxChecks)
	}
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return nil, api.NewProblem(api.InvalidRequest, "the check names the policy %.140q twice; remove one", name)
		}
	}
	return names, nil
}

var errNoKey = errors.New("the request has no key")

// checkOne takes one token of a policy for an end user's request.
func (h *Handler) checkOne(r *request, name string, original *http.Request) (*result, error) {
	settings, err := h.host.CheckSettings(r, name)
	if err != nil {
		return nil, err
	}
	key, anonymous := keyOf(original, cmp.Or(settings.Check, &policy.DefaultCheck))
	if key == "" {
		return nil, errNoKey
	}
	take := wire.Op{Kind: wire.Take, Cost: 1, WantsReceipt: true}
	return h.runOne(r, take, &keyBody{Policy: &name, Key: &key, Anonymous: anonymous}, false)
}

// refundTimeout bounds the refunds of a check, which may have used up its own time. It outlasts a change of leaders.
const refundTimeout = 2 * time.Second

// refundBilled undoes the takes that have a receipt. The others count attempts.
func (h *Handler) refundBilled(r *request, takes []*result) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), refundTimeout)
	defer cancel()
	longer := *r
	longer.ctx = ctx
	for _, take := range takes {
		receipt := take.budgets.Receipt()
		if receipt == "" || take.set.SourceName() == api.SourceOpen {
			continue
		}
		body := &refundBody{Receipt: &receipt}
		name, anonymous := api.CutAnonymous(take.op.Policy)
		body.keyBody = keyBody{Policy: &name, Key: &take.op.Key, Anonymous: anonymous}
		if _, err := h.runOne(&longer, wire.Op{Kind: wire.Refund}, body, false); err != nil {
			r.logger().Warn("could not refund a request that a later policy denied, so it may still be billed",
				"policy", name, "error", err)
		}
	}
}

// getHTTPSettings is for edges. Unlike an explanation, it needs no leader.
func (h *Handler) getHTTPSettings(w http.ResponseWriter, r *request) error {
	settings, err := h.host.CheckSettings(r, r.query.Get("policy"))
	if err != nil {
		return err
	}
	return respondOK(w, settings)
}

// denyStatus returns the status of a denial. Only the first deny_status in a query counts, which is the proxy's own.
// [url.ParseQuery] would return nothing if the end user added too many parameters.
func denyStatus(query string) int {
	for parameter := range strings.SplitSeq(query, "&") {
		if status, ok := strings.CutPrefix(parameter, "deny_status="); ok && status == "403" {
			return http.StatusForbidden
		} else if ok {
			break
		}
	}
	return http.StatusTooManyRequests
}

// keyOf returns the key from the first source that r has, or "".
func keyOf(r *http.Request, rule *api.Check) (key string, anonymous bool) {
	for _, source := range rule.Key {
		switch source {
		case api.KeyAddress:
			key = clientip.Key(addressOf(r, rule.Proxies))
		case api.KeyNetwork:
			key = clientip.NetworkKey(addressOf(r, rule.Proxies))
		default:
			_, name, _ := strings.Cut(source, ":")
			if len(r.Header.Values(name)) > 1 {
				// The application might use either value. The next source would let a key without tokens pass.
				return "", false
			}
			if key = headerOf(r, name); strings.HasPrefix(source, api.KeySecret) || api.CheckKey(key) != nil {
				key = keyhash.Of(key)
			}
		}
		if key != "" {
			return key, source == api.KeyAddress || source == api.KeyNetwork
		}
	}
	return "", false
}

// headerOf returns a header's value, or "".
func headerOf(r *http.Request, name string) string {
	if strings.EqualFold(name, "Host") { // net/http removes it from the headers
		return strings.ToLower(r.Host)
	}
	return keyhash.UsualSpelling(strings.TrimSpace(r.Header.Get(name)))
}

// addressOf returns the address that the outermost proxy saw, if any. End users can forge all entries to the
// left of it.
func addressOf(r *http.Request, proxies int) netip.Addr {
	values := r.Header["X-Forwarded-For"]
	if values == nil {
		return clientip.Parse(r.RemoteAddr)
	}
	hops, entry := strings.Join(values, ","), ""
	for range proxies {
		i := strings.LastIndexByte(hops, ',')
		hops, entry = hops[:max(i, 0)], hops[i+1:]
	}
	return clientip.Parse(strings.TrimSpace(entry))
}

// respondCheckFailed reports a problem without its detail, which may name policies, tokens or nodes. Proxies pass the
// response on to end users.
func (h *Handler) respondCheckFailed(w http.ResponseWriter, p *api.Problem) {
	status := p.Status
	if status == http.StatusTooManyRequests { // on this route, that would be a denial
		status = http.StatusServiceUnavailable
	}
	line := "The rate limit could not be checked (" + string(p.Code) + ")."
	switch {
	case p.Code != api.Unauthorized && p.Code != api.Forbidden:
	case adapter.BlamesEdge(p):
		line += " The cluster rejects the edge's own access token."
	default:
		line += " The proxy needs " + h.TokenName + " in " + api.HeaderToken + "."
	}
	respondLine(w, status, line)
}

func respondLine(w http.ResponseWriter, status int, line string) {
	respondBytes(w, status, "text/plain; charset=utf-8", []byte(line+"\n"))
}
