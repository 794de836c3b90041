package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// Policies returns all policies, sorted by name.
func (c *Client) Policies(ctx context.Context) (api.PolicyList, error) {
	return getAndDecode[api.PolicyList](ctx, c, "/v1/policies")
}

// Policy returns the policy with the given name, including its defaults and current revision. It fails with
// [ErrUnknownPolicy] if there is none.
func (c *Client) Policy(ctx context.Context, name string) (api.Policy, error) {
	return sendAndDecode[api.Policy](ctx, c, policyRequest(http.MethodGet, name, ""))
}

// PutPolicy creates or replaces a policy, and returns it with all defaults and its revision. It
// returns once every reachable node has applied the policy.
//
// Warnings that the edit may not do what you expect are logged, not returned; see [WithLogger].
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

// DeletePolicy deletes a policy. Later takes that use it fail with [ErrUnknownPolicy]. Its recorded usage is kept; to
// delete that too, use [Client.PurgePolicy]. If the policy has overrides or bans that no policy file has set,
// DeletePolicy needs [Force].
func (c *Client) DeletePolicy(ctx context.Context, name string, opts ...PolicyOption) error {
	return c.sendWithRetries(ctx, policyRequest(http.MethodDelete, name, "", opts...))
}

// PurgePolicy deletes a policy together with its buckets, usage and credits. If the policy is already deleted, it
// removes the remaining data. It returns once all shards have finished. After [ErrOutcomeUnknown], call it again.
//
// The client's retries never delete a policy that has been recreated in the meantime.
func (c *Client) PurgePolicy(ctx context.Context, name string, opts ...PolicyOption) error {
	req := policyRequest(http.MethodDelete, name, "", opts...)
	req.Query.Set("purge", "true")
	req.timeout = slowAttemptTimeout
	return c.sendWithRetries(ctx, req)
}

// Revisions returns the latest changes to a policy and its overrides, newest first.
func (c *Client) Revisions(ctx context.Context, name string) (api.RevisionList, error) {
	req := policyRequest(http.MethodGet, name, "/revisions")
	req.Query.Set("include", includeKinds)
	return sendAndDecode[api.RevisionList](ctx, c, req)
}

// Revert restores a policy as it was at an earlier revision. This creates a new revision.
// Overrides don't change.
//
// Warnings that the edit may not do what you expect are logged, not returned; see [WithLogger].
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
		case err == nil && req.maybeApplied && req.removesUnnamed:
			return conflict // if it has ended a temporary override, a second deletion would take what was beneath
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

// PolicyOption configures a change to a policy or its overrides.
type PolicyOption func(*jsonRequest)

// IfMatch makes a change fail with [ErrRevisionConflict] unless the policy is at this revision. Pass the revision that
// you read, so that you don't overwrite a concurrent edit. Revision 0 never matches.
func IfMatch(revision uint64) PolicyOption {
	return func(req *jsonRequest) { req.Header.Set("If-Match", etag(revision)) }
}

// IfUnchangedSince is like [IfMatch], but fails only if the policy document or override being replaced has changed
// since this revision; see [api.ScopeTarget]. For example, assigning plans to other keys doesn't cause a conflict.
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

// Force makes a change that the cluster would otherwise refuse with [ErrNeedsForce]. It has no other effect.
func Force() PolicyOption {
	return func(req *jsonRequest) { req.Query.Set("force", "true") }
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
