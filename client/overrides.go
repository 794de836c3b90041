package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/formats"
	"github.com/rlstore/rlstore/internal/wire"
)

// Overrides returns all overrides of a policy, without its bans: keys and patterns first, then networks. It reads them
// page by page, so it may miss changes that are made in the meantime.
func (c *Client) Overrides(ctx context.Context, policy string) ([]api.Override, error) {
	return c.listOverrides(ctx, policy, func(page api.OverrideList) []api.Override { return page.Overrides })
}

// Bans is like [Client.Overrides], for the bans of a policy.
func (c *Client) Bans(ctx context.Context, policy string) ([]api.Override, error) {
	return c.listOverrides(ctx, policy, func(page api.OverrideList) []api.Override { return page.Bans })
}

// listOverrides joins one part of all pages.
func (c *Client) listOverrides(ctx context.Context, policy string,
	part func(api.OverrideList) []api.Override) ([]api.Override, error) {
	all := []api.Override{}
	for req := policyRequest(http.MethodGet, policy, "/overrides"); ; {
		page, err := sendAndDecode[api.OverrideList](ctx, c, req)
		if err != nil {
			return nil, err
		}
		all = append(all, part(page)...)
		if page.After == "" {
			return all, nil
		}
		req.Query.Set("after", page.After)
	}
}

// PutOverride creates or replaces an override, which gives the keys that match o.Key or o.Network their own
// limits, or allows, denies or bans all of their takes. [IfMatch] compares the policy's revision. [Reason], [ExpiresIn], [Until]
// and [Then] replace fields of o. The result's Replaced lists what the write has ended, unless a reply was lost.
// So does Dropped for billed limits. To change only some numbers of a key, set o.Merge.
//
// Without o.TTL, an override from [Client.Overrides] keeps its end. To make it permanent, clear
// o.ExpiresInMS and o.Until. An o.Then that comes from a response is ignored.
//
// If the edit may not do what you expect, only the logger of [WithLogger] gets a warning.
func (c *Client) PutOverride(ctx context.Context, policy string, o api.Override,
	opts ...PolicyOption) (api.Override, error) {
	req := policyRequest(http.MethodPut, policy, "/overrides", opts...)
	o.Reason = cmp.Or(req.Query.Get("reason"), o.Reason)
	o.TTL, o.Then = cmp.Or(req.terms.ttl, o.TTL), cmp.Or(req.terms.then, o.Then)
	if req.terms.until != "" {
		o.Until, o.ExpiresInMS = req.terms.until, 0
	}
	req.Query.Del("reason")
	o = forRequest(o)
	req.JSON, req.terms = o, terms{}
	if o.Merge {
		req.JSON = mergeBody(o)
	}
	if err := c.checkThen(ctx, o); err != nil {
		return api.Override{}, err
	}
	return sendAndDecode[api.Override](ctx, c, req)
}

// mergeBody returns the request for a merge. A node that doesn't know the field merge rejects it.
func mergeBody(o api.Override) any {
	type setFields api.Limit // without the method that adds a rate of 0
	var limits []any
	for _, l := range o.Limits {
		limits = append(limits, setFields(l))
	}
	for _, fields := range o.LimitFields {
		limits = append(limits, fields)
	}
	return struct {
		api.Override
		Limits []any `json:"limits"`
	}{o, limits}
}

// SetPlan gives a key one of the policy's plans, in place of any override that it has. A ban stays, and spent tokens stay
// spent. startsOn is the day on which the key's months start. 0 keeps the key's day.
//
// With [ExpiresIn], it starts a trial, after which the key returns to its plan. With [Then], and that or [Until], it moves to another one.
// For a pattern, or to learn what the plan has replaced, use [Client.PutOverride].
//
// If the edit may not do what you expect, only the logger of [WithLogger] gets a warning.
func (c *Client) SetPlan(ctx context.Context, policy, key, plan string, startsOn int, opts ...PolicyOption) error {
	if err := checkNoPattern(key, "PutOverride"); err != nil {
		return err
	}
	if plan == "" {
		return newError(ErrInvalidRequest, errors.New("the plan is empty; to remove a plan, use DeleteOverride"), nil)
	}
	_, err := c.PutOverride(ctx, policy, api.Override{Key: key, Plan: plan, StartsOn: int64(startsOn)}, opts...)
	return err
}

// Ban denies all takes of a key until [Client.LiftBan], or for the time of [ExpiresIn]. The key's plan or override stays
// beneath the ban, and can still be changed. A second ban replaces the first, unless that ends later; the result is
// the one that applies. For a pattern or a network, use [Client.PutOverride] with [api.ActionBan].
//
// A ban can miss its caller: rlhttp.ByIP counts IPv6 addresses by their /64. Only the logger of [WithLogger] gets a
// warning of that.
func (c *Client) Ban(ctx context.Context, policy, key string, opts ...PolicyOption) (api.Override, error) {
	if err := checkNoPattern(key, "PutOverride"); err != nil {
		return api.Override{}, err
	}
	return c.PutOverride(ctx, policy, api.Override{Key: key, Action: api.ActionBan}, opts...)
}

// checkNoPattern keeps a customer who chooses a name such as "a*" from changing the plans or bans of others.
func checkNoPattern(key, instead string) error {
	if _, pattern := api.CutPattern(key); pattern {
		return newError(ErrInvalidRequest, fmt.Errorf("%.140q would match other keys, too; use %s", key, instead), nil)
	}
	return nil
}

// forRequest turns an override from a response into one for a request.
func forRequest(o api.Override) api.Override {
	if !o.IsTemporary() && o.ExpiresInMS > 0 {
		o.TTL = api.Duration(max(wire.SpanOfMillis(o.ExpiresInMS).Duration(), time.Second)) // the shortest TTL
	}
	if o.Then != nil && o.Then.Revision != 0 {
		o.Then = nil
	}
	o.ExpiresInMS, o.Replaced, o.Dropped = 0, nil, nil
	return o
}

// checkThen returns an error if one of these overrides has Then, and the cluster may have an older node. That node would
// store the override without Then, and report success.
func (c *Client) checkThen(ctx context.Context, put ...api.Override) error {
	hasThen := slices.ContainsFunc(put, func(o api.Override) bool { return o.Then != nil })
	if !hasThen || formats.Layers.In(c.dir.Format()) {
		return nil
	}
	cluster, err := c.Cluster(ctx)
	if err != nil || formats.Layers.In(cluster.Format.Active) {
		return err
	}
	why := formats.TooOld(formats.Layers.Since(), max(cluster.Format.Active, 1)) // nodes of format 1 don't report it
	return errorFromProblem(api.NewProblem(api.InvalidPolicy, "the field then needs %s", why))
}

// EditOverrides makes up to [api.MaxOverrideEdit] changes to a policy's overrides in one revision, or none of them.
// It treats each of edit.Put as [Client.PutOverride] does, but refuses Merge.
// [Reason] replaces edit.Reason, not the overrides' reasons.
//
// If a reply is lost, the client sends the edit again, and the result may count its changes as unchanged. A cluster
// that uses a format below 3 answers with an [api.Conflict] problem.
//
// If the edit may not do what you expect, only the logger of [WithLogger] gets a warning.
func (c *Client) EditOverrides(ctx context.Context, policy string, edit api.OverrideEdit,
	opts ...PolicyOption) (api.OverrideEditResult, error) {
	req := policyRequest(http.MethodPatch, policy, "/overrides", opts...)
	edit.Put, edit.Reason = slices.Clone(edit.Put), cmp.Or(req.Query.Get("reason"), edit.Reason)
	for i, o := range edit.Put {
		edit.Put[i] = forRequest(o)
	}
	if err := c.checkThen(ctx, edit.Put...); err != nil {
		return api.OverrideEditResult{}, err
	}
	req.Query.Del("reason")
	req.JSON, req.removes, req.timeout = edit, edit.Delete, slowAttemptTimeout
	return sendAndDecode[api.OverrideEditResult](ctx, c, req)
}

// DeleteOverride deletes the override with exactly this key or pattern. If there is none, it fails with [ErrNotFound].
// After a temporary override, the key returns to what was beneath: see [api.Override.Then]. A ban stays.
//
// If the edit may not do what you expect, only the logger of [WithLogger] gets a warning.
func (c *Client) DeleteOverride(ctx context.Context, policy, key string, opts ...PolicyOption) error {
	return c.deleteOverride(ctx, policy, api.OverrideID{Key: key}, opts)
}

// DeleteNetworkOverride is like [Client.DeleteOverride], for the override with exactly this network.
func (c *Client) DeleteNetworkOverride(ctx context.Context, policy, network string, opts ...PolicyOption) error {
	return c.deleteOverride(ctx, policy, api.OverrideID{Network: network}, opts)
}

// LiftBan ends the ban of exactly this key, and changes nothing else. It also succeeds if there is none.
func (c *Client) LiftBan(ctx context.Context, policy, key string, opts ...PolicyOption) error {
	if err := checkNoPattern(key, "LiftPatternBan"); err != nil {
		return err
	}
	return c.LiftPatternBan(ctx, policy, key, opts...)
}

// LiftPatternBan is like [Client.LiftBan], but also accepts a pattern such as "evil:*". It ends the ban of exactly that pattern.
func (c *Client) LiftPatternBan(ctx context.Context, policy, pattern string, opts ...PolicyOption) error {
	return c.deleteOverride(ctx, policy, api.OverrideID{Key: pattern, Action: api.ActionBan}, opts)
}

// LiftNetworkBan is like [Client.LiftBan], for the ban of exactly this network.
func (c *Client) LiftNetworkBan(ctx context.Context, policy, network string, opts ...PolicyOption) error {
	return c.deleteOverride(ctx, policy, api.OverrideID{Network: network, Action: api.ActionBan}, opts)
}

func (c *Client) deleteOverride(ctx context.Context, policy string, id api.OverrideID, opts []PolicyOption) error {
	req := policyRequest(http.MethodDelete, policy, "/overrides", opts...)
	for name, value := range map[string]string{"key": id.Key, "network": id.Network, "action": id.Action} {
		if value != "" {
			req.Query.Set(name, value)
		}
	}
	req.removes = []api.OverrideID{id}
	return c.sendWithRetries(ctx, req)
}

// mayHaveAny reports whether a policy may still have one of these overrides. Bans don't count, because nothing lies beneath
// them in their table.
func (c *Client) mayHaveAny(ctx context.Context, policy string, ids []api.OverrideID) bool {
	wanted := map[string]bool{}
	for _, id := range ids {
		if id.Action != api.ActionBan {
			wanted[id.Key] = true // "" stands for any network, which has several spellings
		}
	}
	if len(wanted) == 0 {
		return false
	}
	all, err := c.Overrides(ctx, policy)
	return err != nil || slices.ContainsFunc(all, func(o api.Override) bool { return wanted[o.Key] })
}

// terms say when an override ends, and what follows it.
type terms struct {
	ttl   api.Duration
	until string
	then  *api.Override
}

// ExpiresIn makes the override of [Client.SetPlan], [Client.Ban] or [Client.PutOverride] end after d, which is 1s to a year.
func ExpiresIn(d time.Duration) PolicyOption {
	return func(req *jsonRequest) {
		req.terms.ttl = api.Duration(d)
		if d < time.Second { // 0 would mean never
			req.err = cmp.Or(req.err, invalidRequest("ExpiresIn must be at least 1s, not %v", d))
		}
	}
}

// Until is like [ExpiresIn] for a time of day. It goes by the clock of the windows, so it is never early, and a restart of the cluster
// doesn't delay it.
func Until(t time.Time) PolicyOption {
	return func(req *jsonRequest) { req.terms.until = t.UTC().Format(time.RFC3339Nano) }
}

// UntilRenewal is [Until] for the end of the key's current window of its billed limit.
func UntilRenewal() PolicyOption {
	return func(req *jsonRequest) { req.terms.until = api.UntilRenewal }
}

// Then names the plan that a key gets when the plan of [Client.SetPlan] ends; see [UntilRenewal]. Use it for a downgrade at the
// end of a period.
func Then(plan string) PolicyOption {
	return func(req *jsonRequest) { req.terms.then = &api.Override{Plan: plan} }
}
