package dashboard

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/describe"
)

// rows is the maximum number of rows shown in a long list.
const rows = 10

func overview(v *visit) (any, error) {
	var p struct {
		Health  *describe.Health
		Traffic api.Traffic
		Top     api.Top
		api.PolicyList
	}
	var c api.Cluster
	if err := cmp.Or(v.get("/v1/cluster", &c), v.get("/v1/traffic", &p.Traffic), v.get("/v1/top", &p.Top)); err != nil {
		return nil, err
	}
	if v.SeesCluster() {
		p.Health = describe.Judge(&c)
	}
	// Without a majority, there is no list. That is when cluster health matters most.
	if err := v.get("/v1/policies", &p.PolicyList); err != nil && (p.Health == nil || p.Health.Healthy) {
		return nil, err
	}
	p.Top.Keys = p.Top.Keys[:min(rows, len(p.Top.Keys))]
	return p, nil
}

func policy(v *visit) (any, error) {
	var p struct {
		api.Policy
		Traffic   api.Traffic
		Overrides api.OverrideList
		Top       api.Top
	}
	name := v.PathValue("name")
	err := cmp.Or(v.get("/v1/policies/"+name, &p.Policy), v.get("/v1/policies/"+name+"/overrides?limit=20", &p.Overrides),
		v.get("/v1/traffic?policy="+url.QueryEscape(name), &p.Traffic), v.get("/v1/top?by=taken&n=1000", &p.Top))
	p.Top.Keys = slices.DeleteFunc(p.Top.Keys, func(k api.TopKey) bool { return policyOf(k.Policy) != name })
	p.Top.Keys = p.Top.Keys[:min(rows, len(p.Top.Keys))]
	return p, err
}

func denials(v *visit) (any, error) {
	query := url.Values{"key": {v.FormValue("key")}, "policy": {v.FormValue("policy")}}
	for _, name := range []string{"since", "until"} {
		if minute := v.FormValue(name); minute != "" {
			query.Set(name, minute+":00Z")
		}
	}
	var list api.DenialList
	err := v.get("/v1/denials?"+query.Encode(), &list)
	return list, err
}

// node is a row on the cluster page.
type node struct {
	api.ClusterNode
	Leads []string
	Lag   uint64 // of the replica that is furthest behind
}

func cluster(v *visit) (any, error) {
	if !v.SeesCluster() {
		return nil, api.NewProblem(api.Forbidden, "this page needs a token without namespaces")
	}
	var c api.Cluster
	stream, err := v.send(http.MethodGet, "/v1/events?follow=false", nil)
	if err := cmp.Or(err, v.get("/v1/cluster", &c)); err != nil {
		return nil, err
	}
	p := struct {
		Health *describe.Health
		Nodes  []node
		Events []api.Event
	}{Health: describe.Judge(&c)}
	for _, n := range c.Nodes {
		p.Nodes = append(p.Nodes, nodeOf(&c, n))
	}
	for _, line := range slices.Backward(bytes.Split(stream, []byte("\n"))) {
		var e api.Event
		if data, ok := bytes.CutPrefix(line, []byte("data: ")); ok && len(p.Events) < 2*rows && json.Unmarshal(data, &e) == nil {
			p.Events = append(p.Events, e)
		}
	}
	return p, nil
}

func nodeOf(c *api.Cluster, member api.ClusterNode) node {
	n := node{ClusterNode: member}
	for _, s := range c.Shards {
		if s.Leader != nil && *s.Leader == n.ID {
			n.Leads = append(n.Leads, describe.ShardName(s.ID))
		}
		for _, m := range s.Members {
			if m.ID == n.ID {
				n.Lag = max(n.Lag, m.Lag)
			}
		}
	}
	return n
}
