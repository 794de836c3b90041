package client

import (
	"context"

	"github.com/rlstore/rlstore/api"
)

// SetTagPlan is like [Client.SetPlan], for all of a customer's keys, including future ones. The tag "acme" covers
// "{acme}" and every key that starts with it. A key's own plan, or that of a longer prefix, takes precedence.
// A tag can't contain braces or "*".
func (c *Client) SetTagPlan(ctx context.Context, policy, tag, plan string, startsOn int, opts ...PolicyOption) error {
	pattern, err := tagPattern(tag)
	if err != nil {
		return err
	}
	return c.setPlan(ctx, policy, pattern, plan, startsOn, opts)
}

// DeleteTagOverride is like [Client.DeleteOverride], for the layers of a tag; see [Client.SetTagPlan].
func (c *Client) DeleteTagOverride(ctx context.Context, policy, tag string, opts ...PolicyOption) error {
	pattern, err := tagPattern(tag)
	if err != nil {
		return err
	}
	return c.DeleteOverride(ctx, policy, pattern, opts...)
}

// BanTag is like [Client.Ban], for all of a customer's keys, even those with their own overrides. See
// [Client.SetTagPlan] for the keys that a tag covers.
func (c *Client) BanTag(ctx context.Context, policy, tag string, opts ...PolicyOption) (api.Override, error) {
	pattern, err := tagPattern(tag)
	if err != nil {
		return api.Override{}, err
	}
	return c.PutOverride(ctx, policy, api.Override{Key: pattern, Action: api.ActionBan}, opts...)
}

// LiftTagBan is like [Client.LiftBan], and removes the ban that [Client.BanTag] has set. Bans of single keys remain.
func (c *Client) LiftTagBan(ctx context.Context, policy, tag string, opts ...PolicyOption) error {
	pattern, err := tagPattern(tag)
	if err != nil {
		return err
	}
	return c.LiftPatternBan(ctx, policy, pattern, opts...)
}

func tagPattern(tag string) (string, error) {
	pattern, err := api.TagPattern(tag)
	if err != nil {
		return "", invalidRequest("%s", api.AsProblem(err).Detail)
	}
	return pattern, nil
}
