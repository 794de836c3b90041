package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// Policies returns all policies, sorted by name.
func (c *Client) Policies(ctx context.Context) (api.PolicyList, error) {
	return getAndDecode[api.PolicyList](ctx, c, "/v1/policies")
}

// Policy returns a policy.
func (c *Client) Policy(ctx context.Context, name string) (api.Policy, error) {
	return sendAndDecode[api.Policy](ctx, c, policyRequest(http.MethodGet, name, ""))
}

// PutPolicy creates or replaces a policy, and returns it with all defaults and its revision. It
// returns once every reachable node has applied the policy.
func (c *Client) PutPolicy(ctx context.Context, p api.Policy, opts ...PolicyOption) (api.Policy, error) {
	p.Revision = 0 // set by the server
	req := policyRequest(http.MethodPut, p.Name, "", opts...)
	req.JSON = p
	return sendAndDecode[api.Policy](ctx, c, req)
}

// PutPolicyYAML is like [Client.PutPolicy], for a YAML document. If it is invalid,
// [api.Problem.Errors] lists the mistakes with their line numbers.
func (c *Client) PutPolicyYAML(ctx context.Context, name string, doc []byte, opts ...PolicyOption) (api.Policy, error) {
	req := policyRequest(http.MethodPut, name, "", opts...)
	req.YAML = append([]byte{}, doc...) // not nil
	return sendAndDecode[api.Policy](ctx, c, req)
}

// DeletePolicy deletes a policy. Later takes that use it fail with [ErrUnknownPolicy]. Its usage stays; see
// [Client.PurgePolicy].
func (c *Client) DeletePolicy(ctx context.Context, name string, opts ...PolicyOption) error {
	return c.sendWithRetries(ctx, policyRequest(http.MethodDelete, name, "", opts...))
}

// PurgePolicy deletes a policy together with its buckets, usage and credits. If the policy is already deleted, it deletes what
// is left. It returns once all shards have done so. After [ErrOutcomeUnknown], call it again.
//
// Its retries never delete a policy that somebody has created again. A cluster that uses a format below 4 answers with
// an [api.Conflict] problem.
func (c *Client) PurgePolicy(ctx context.Context, name string, opts ...PolicyOption) error {
	req := policyRequest(http.MethodDelete, name, "", opts...)
	req.Query.Set("purge", "true")
	req.timeout = slowAttemptTimeout
	return c.sendWithRetries(ctx, req)
}

// Revisions returns the latest changes to a policy and its overrides, newest first.
func (c *Client) Revisions(ctx context.Context, name string) (api.RevisionList, error) {
	return sendAndDecode[api.RevisionList](ctx, c, policyRequest(http.MethodGet, name, "/revisions"))
}

// Revert restores a policy as it was at an earlier revision. This creates a new revision.
// Overrides don't change.
func (c *Client) Revert(ctx context.Context, name string, revision uint64, opts ...PolicyOption) (api.Policy, error) {
	req := policyRequest(http.MethodPost, name, "/revert", opts...)
	req.JSON = api.RevertRequest{Revision: revision}
	return sendAndDecode[api.Policy](ctx, c, req)
}

// retryOnConflict sends a change to a policy for which the caller gave no revision.
//
// A node that was frozen may apply a request long after the client has given up and retried elsewhere. That must not
// undo later edits. So retryOnConflict reads the policy's revision first, and the change applies only to that
// revision. If another change gets there first, retryOnConflict starts over.
//
// It also starts over if a reply was lost. So if someone else edits the policy between two attempts, the change may be
// applied both before and after that edit. To prevent that, use [IfMatch].
func (c *Client) retryOnConflict(ctx context.Context, req *jsonRequest) error {
	editsOverrides := strings.HasPrefix(req.Path, req.policyPath+"/overrides")
	if editsOverrides { // edits of other keys are no reason to start over
		req.Header.Set(api.HeaderScope, api.ScopeOverrides)
	}
	purges := req.Query.Has("purge")
	var wait backoff.Backoff
	var conflict error // of the last attempt
	for {
		mayBeDeleted := req.maybeApplied || req.Header.Get("If-None-Match") != ""
		req.Header.Del("If-Match")
		req.Header.Del("If-None-Match")
		current, err := getAndDecode[api.Policy](ctx, c, req.policyPath)
		switch {
		case err == nil && purges && mayBeDeleted: // this may be a new policy with the same name
			return conflict
		case err == nil && len(current.Plans) > 0 && req.maybeApplied && editsOverrides && req.deletes():
			return conflict // if it has ended a temporary override, a second deletion would take the key's plan
		case err == nil:
			if len(current.Plans) > 0 && !editsOverrides { // customers may change plans all the time
				req.Header.Set(api.HeaderScope, api.ScopeTarget)
			}
			if current.Revision != 0 {
				req.Header.Set("If-Match", etag(current.Revision))
			}
		case errors.Is(err, ErrUnknownPolicy):
			if creates := req.Method == http.MethodPut && req.Path == req.policyPath; creates || purges {
				req.Header.Set("If-None-Match", "*")
			}
		case errors.Is(err, ErrUnauthorized):
			// Send the change anyway, because its error names the role that it needs. No policy has
			// this revision.
			req.Header.Set("If-Match", etag(math.MaxUint64))
		default:
			return err
		}
		if conflict = c.retryOnNodes(ctx, req); !errors.Is(conflict, ErrRevisionConflict) {
			return conflict
		}
		if backoff.Sleep(ctx, wait.Next(0)) != nil {
			return newError(ErrUnavailable, api.AsProblem(conflict), c.stopErr(ctx))
		}
	}
}

func (req *jsonRequest) deletes() bool {
	edit, _ := req.JSON.(api.OverrideEdit)
	return req.Method == http.MethodDelete || len(edit.Delete) > 0
}

func etag(revision uint64) string { return fmt.Sprintf(`"%d"`, revision) }

// policyRequest returns a request for a policy, or for a path below it.
func policyRequest(method, name, subpath string, opts ...PolicyOption) *jsonRequest {
	req := newJSONRequest(method, "", opts...)
	parts := strings.Split(name, "/")
	for i, p := range parts {
		isRoute := i == 1 && api.IsReservedWord(p)
		if isRoute || p == "" || p == "." || p == ".." || len(parts) > 2 {
			req.err = newError(ErrInvalidRequest, fmt.Errorf("%.140q is not a valid policy name", name), nil)
		}
		parts[i] = url.PathEscape(p)
	}
	req.policyPath = "/v1/policies/" + strings.Join(parts, "/")
	req.Path = req.policyPath + subpath
	return req
}

// Overrides returns all overrides of a policy: keys and patterns first, then networks. It reads them page by page, so
// it may miss changes that are made in the meantime.
func (c *Client) Overrides(ctx context.Context, policy string) ([]api.Override, error) {
	all := []api.Override{}
	for req := policyRequest(http.MethodGet, policy, "/overrides"); ; {
		page, err := sendAndDecode[api.OverrideList](ctx, c, req)
		if err != nil {
			return nil, err
		}
		all = append(all, page.Overrides...)
		if page.After == "" {
			return all, nil
		}
		req.Query.Set("after", page.After)
	}
}

// PutOverride creates or replaces an override, which gives the keys that match o.Key or o.Network their own
// limits, or allows or denies all of their takes. [IfMatch] compares the policy's revision. [Reason] replaces o.Reason.
//
// Without o.TTL, an override from [Client.Overrides] keeps its remaining time. To make it permanent, set
// o.ExpiresInMS to 0.
func (c *Client) PutOverride(ctx context.Context, policy string, o api.Override,
	opts ...PolicyOption) (api.Override, error) {
	req := policyRequest(http.MethodPut, policy, "/overrides", opts...)
	o.Reason = cmp.Or(req.Query.Get("reason"), o.Reason)
	req.Query.Del("reason")
	req.JSON = withRemainingTTL(o)
	return sendAndDecode[api.Override](ctx, c, req)
}

// SetPlan gives a key one of the policy's plans, in place of any override that it has. Spent tokens stay spent.
// startsOn is the day on which the key's months start, or 0 for the policy's day. For a trial that ends by itself, or
// for a pattern, use [Client.PutOverride].
func (c *Client) SetPlan(ctx context.Context, policy, key, plan string, startsOn int, opts ...PolicyOption) error {
	if _, pattern := api.CutPattern(key); pattern {
		return newError(ErrInvalidRequest, fmt.Errorf("%.140q would match other keys, too; use PutOverride", key), nil)
	}
	if plan == "" {
		return newError(ErrInvalidRequest, errors.New("the plan is empty; to remove a plan, use DeleteOverride"), nil)
	}
	_, err := c.PutOverride(ctx, policy, api.Override{Key: key, Plan: plan, StartsOn: int64(startsOn)}, opts...)
	return err
}

// withRemainingTTL turns an override from a response into one for a request.
func withRemainingTTL(o api.Override) api.Override {
	if o.TTL == 0 && o.ExpiresInMS > 0 {
		o.TTL = api.Duration(max(wire.SpanOfMillis(o.ExpiresInMS).Duration(), time.Second)) // the shortest TTL
	}
	o.ExpiresInMS, o.Then = 0, nil
	return o
}

// EditOverrides makes up to [api.MaxOverrideEdit] changes to a policy's overrides in one revision, or none of them.
// It treats each of edit.Put as [Client.PutOverride] does. [Reason] replaces edit.Reason, not the overrides' reasons.
//
// If a reply is lost, the client sends the edit again, and the result may count its changes as unchanged. A cluster
// that uses a format below 3 answers with an [api.Conflict] problem.
func (c *Client) EditOverrides(ctx context.Context, policy string, edit api.OverrideEdit,
	opts ...PolicyOption) (api.OverrideEditResult, error) {
	req := policyRequest(http.MethodPatch, policy, "/overrides", opts...)
	edit.Put, edit.Reason = slices.Clone(edit.Put), cmp.Or(req.Query.Get("reason"), edit.Reason)
	for i, o := range edit.Put {
		edit.Put[i] = withRemainingTTL(o)
	}
	req.Query.Del("reason")
	req.JSON, req.timeout = edit, slowAttemptTimeout
	return sendAndDecode[api.OverrideEditResult](ctx, c, req)
}

// DeleteOverride deletes the override with exactly this key or pattern. If there is none, it
// fails with [ErrNotFound]. After a temporary override, the key returns to its plan: see [api.Override.Then].
func (c *Client) DeleteOverride(ctx context.Context, policy, key string, opts ...PolicyOption) error {
	req := policyRequest(http.MethodDelete, policy, "/overrides", opts...)
	req.Query.Set("key", key)
	return c.sendWithRetries(ctx, req)
}

// DeleteNetworkOverride is like [Client.DeleteOverride], for the override with exactly this network.
func (c *Client) DeleteNetworkOverride(ctx context.Context, policy, network string, opts ...PolicyOption) error {
	req := policyRequest(http.MethodDelete, policy, "/overrides", opts...)
	req.Query.Set("network", network)
	return c.sendWithRetries(ctx, req)
}

// PolicyOption is an option for changing a policy.
type PolicyOption func(*jsonRequest)

// IfMatch makes a change fail with [ErrRevisionConflict] unless the policy is at this revision.
// No policy is at revision 0.
func IfMatch(revision uint64) PolicyOption {
	return func(req *jsonRequest) { req.Header.Set("If-Match", etag(revision)) }
}

// IfUnchangedSince is like [IfMatch], but concerns only what the change replaces; see [api.ScopeTarget]. So it holds
// while other keys get plans. Below format 4, it is the same as IfMatch.
func IfUnchangedSince(revision uint64) PolicyOption {
	return func(req *jsonRequest) {
		req.Header.Set("If-Match", etag(revision))
		req.Header.Set(api.HeaderScope, api.ScopeTarget)
	}
}

// IfDeleted makes [Client.PurgePolicy] fail with [ErrRevisionConflict] if the policy exists.
func IfDeleted() PolicyOption {
	return func(req *jsonRequest) { req.Header.Set("If-None-Match", "*") }
}

// Author records who made the change in the policy's history.
func Author(name string) PolicyOption {
	return func(req *jsonRequest) {
		req.Header.Set(api.HeaderAuthor, name)
		req.err = cmp.Or(req.err, toClientError(api.CheckNote("the author", name)))
	}
}

// Reason records the reason for the change in the policy's history and in the audit log.
func Reason(text string) PolicyOption {
	return func(req *jsonRequest) {
		if text != "" {
			req.Query.Set("reason", text)
		}
	}
}
