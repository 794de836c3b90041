package transport

import (
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/connerr"
)

// gateway tells a wrong URL from a gateway without a healthy node. Both may answer with a plain 404.
type gateway struct {
	routes  sync.Map    // the set of routes on which a node has answered
	isEmpty atomic.Bool // one of them has got a plain 404 since the last answer of a node
}

// routeOf returns the segment after /v1/. The rest may contain any number of names.
func routeOf(path string) string {
	route, _, _ := strings.Cut(strings.TrimPrefix(path, "/v1/"), "/")
	return route
}

func (g *gateway) nodeAnswered(path string) {
	g.routes.LoadOrStore(routeOf(path), true)
	g.isEmpty.Store(false)
}

// problem returns the problem in an unsuccessful response.
func (g *gateway) problem(path string, resp *http.Response, body []byte) *api.Problem {
	p := parseProblem(resp, body)
	if isFromNode(resp, body) {
		g.nodeAnswered(path)
		return p
	}
	_, isKnown := g.routes.Load(routeOf(path))
	if resp.StatusCode == http.StatusNotFound && (isKnown || g.isEmpty.Load()) {
		g.isEmpty.Store(true)
		return api.NewProblem(api.NoLeader, "the gateway seems to have no healthy node: %s", p.Detail)
	}
	return p
}

func isFromNode(resp *http.Response, body []byte) bool {
	return decodeProblem(body) != nil && strings.HasPrefix(resp.Header.Get("Content-Type"), api.MediaProblem)
}

// failure returns the error for an unsuccessful response, and what that says about the outcome.
//
// HTTP_PROXY may apply to the names that nodes advertise, but not to the endpoints. So a stranger's answer at such a name
// only shows that the node can't be reached there.
func (n *Node) failure(path string, resp *http.Response, body []byte) (api.Outcome, error) {
	p := n.gateway.problem(path, resp, body)
	if n.IsMember.Load() && !n.IsEndpoint && !isFromNode(resp, body) {
		return p.Outcome, &connerr.NoResponseError{Nodes: []string{n.String()}, Err: errors.New(p.Detail)}
	}
	return p.Outcome, p
}
