package client

import (
	"strings"
	"time"
)

// warnEvery keeps a program that edits overrides all the time from flooding its log.
const warnEvery = time.Minute

// logWarnings logs what a node has said about an edit of a policy or its overrides.
func (c *Client) logWarnings(req *jsonRequest) {
	if len(req.Warnings) == 0 {
		return
	}
	now := c.clock.Now()
	last, hasWarned := c.warned.LoadOrStore(req.policyPath, now)
	if hasWarned && (now-last.(time.Duration) < warnEvery || !c.warned.CompareAndSwap(req.policyPath, last, now)) {
		return
	}
	c.logger.Warn("rlstore: the edit was applied, but may not do what you expect",
		"policy", strings.TrimPrefix(req.policyPath, "/v1/policies/"), "warnings", strings.Join(req.Warnings, ". "))
}
