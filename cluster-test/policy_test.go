//go:build check

package clustertest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// This also holds while a node is down.
func TestAPolicyChangeAppliesEverywhereWhenItReturns(t *testing.T) {
	c := sharedCluster(t)
	name := unique("team/edited")
	// editAndCheck stores the policy through one of the nodes. Every fourth time, it also deletes the policy.
	editAndCheck := func(up []*node, i int) api.Policy {
		t.Helper()
		writer, key := up[i%len(up)], fmt.Sprint(i)
		p := writer.putBucketPolicy(t, name, 1, year, int64(100+i))
		startCallers(t, len(up), func(j int) error { return up[j].usesPolicy(p, key) })()
		if i%4 == 3 {
			writer.deletePolicy(t, name)
			startCallers(t, len(up), func(j int) error { return up[j].lacksPolicy(name, key) })()
		}
		return p
	}
	for i := range 40 {
		editAndCheck(c.nodes, i)
	}
	down := c.leader(t, 0)
	up := c.others(down)
	down.kill()
	c.leader(t, 0, up...)
	var last api.Policy
	for i := range 11 {
		last = editAndCheck(up, 100+i)
	}
	down.startAndWait(t)
	testutil.EventuallyOK(t, "the node that was down sees the last edit", func() error {
		return down.usesPolicy(last, "back")
	})

	var lists [3]api.PolicyList
	for i, n := range c.nodes {
		testutil.Must(t, n.call("GET", "/v1/policies", nil, &lists[i]))
		if fmt.Sprint(lists[i]) != fmt.Sprint(lists[0]) {
			t.Errorf("%s lists %v\n%s lists %v", n.ID, lists[i], c.nodes[0].ID, lists[0])
		}
	}
}

// usesPolicy returns an error unless n decides a take with this revision of a policy.
func (n *node) usesPolicy(p api.Policy, key string) error {
	d, err := n.takeWithRetry(api.TakeRequest{Policy: p.Name, Key: key})
	if err != nil {
		return fmt.Errorf("take through %s after revision %d was written: %w", n.ID, p.Revision, err)
	}
	if d.PolicyRevision != p.Revision || d.Limit != p.Limits[0].Burst {
		return fmt.Errorf("%s used revision %d with burst %d, want revision %d with burst %d",
			n.ID, d.PolicyRevision, d.Limit, p.Revision, p.Limits[0].Burst)
	}
	return nil
}

// lacksPolicy returns an error unless n rejects a take because the policy is unknown.
func (n *node) lacksPolicy(name, key string) error {
	_, err := n.takeWithRetry(api.TakeRequest{Policy: name, Key: key})
	if api.AsProblem(err).Code != api.UnknownPolicy {
		return fmt.Errorf("take through %s after the deletion: %v, want %s", n.ID, err, api.UnknownPolicy)
	}
	return nil
}

func (n *node) deletePolicy(t *testing.T, name string) {
	t.Helper()
	repeated := false
	testutil.Must(t, retry(func() error {
		err := n.call("DELETE", "/v1/policies/"+name, nil, nil)
		if repeated && api.AsProblem(err).Code == api.UnknownPolicy {
			return nil // an earlier attempt has deleted it
		}
		repeated = true
		return err
	}))
}

// Policies are written while a node is down. While it starts, it may say that it is not ready, but it must
// never say that they don't exist.
func TestAStartingNodeKnowsAllPolicies(t *testing.T) {
	c := sharedCluster(t)
	for round := range 4 {
		n := c.nodes[round%3]
		n.kill()
		up := c.others(n)
		c.leader(t, 0, up...)
		var name string
		for i := range 10 {
			name = unique("starting")
			up[i%2].putBucketPolicy(t, name, 1, year, 100)
		}
		n.start(t)
		answered := 0
		testutil.EventuallyOK(t, "the node is ready", func() error {
			_, err := n.take(api.TakeRequest{Policy: name, Key: "k"})
			var p *api.Problem
			switch {
			case err == nil:
				answered++
			case errors.As(err, &p) && !p.Retryable:
				t.Fatalf("%s, after %d answers: %v", n.ID, answered, err)
			default:
				return err
			}
			if err := n.call("GET", "/v1/policies/"+name, nil, nil); err != nil {
				t.Fatalf("%s used the policy before, but now: %v", n.ID, err)
			}
			return n.Ready(t.Context())
		})
	}
}
