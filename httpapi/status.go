package httpapi

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/rlstore/rlstore"
	"github.com/rlstore/rlstore/api"
)

const mediaText = "text/plain; charset=utf-8"

// livez only shows that the process serves HTTP. It ignores the cluster, because restarting a node
// does not restore a lost quorum.
func (h *Handler) livez(w http.ResponseWriter, _ *request) error {
	respondBytes(w, http.StatusOK, mediaText, []byte("ok\n"))
	return nil
}

// readyz reports whether this node can serve. It lists all checks if one fails, or with ?verbose.
func (h *Handler) readyz(w http.ResponseWriter, r *request) error {
	status, verdict := http.StatusOK, "readyz check passed"
	checks := h.Ready
	if r.query.choice("outage", "ok") != "" {
		checks = h.host.ReadyInOutage
	}
	if r.query.err != nil {
		return r.query.err
	}
	var b strings.Builder
	for _, c := range checks() {
		if c.OK {
			b.WriteString("[+]" + c.Name + " ok\n")
			continue
		}
		status, verdict = http.StatusServiceUnavailable, "readyz check failed"
		b.WriteString("[-]" + c.Name + " failed: " + cmp.Or(c.Detail, "no reason given") + "\n")
	}
	b.WriteString(verdict + "\n")
	if status != http.StatusOK {
		w.Header().Set("Retry-After", "1")
	} else if !r.query.Has("verbose") {
		b.Reset()
		b.WriteString("ok\n")
	}
	respondBytes(w, status, mediaText, []byte(b.String()))
	return nil
}

func (h *Handler) serveMetrics(w http.ResponseWriter, r *request) error {
	metrics := h.Metrics
	if !r.SeesAll() {
		metrics = prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return r.visibleMetrics(h.Metrics) })
	}
	promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}).ServeHTTP(w, r.Request)
	return nil
}

// publicMetrics say hardly more than /readyz tells anyone, but are enough to alert on a lost majority.
var publicMetrics = []string{"rlstore_shard_leader", "rlstore_shard_repairing"}

// servePublicMetrics answers a caller whose access token can't be checked, because the node hasn't caught up with the
// catalog. The token may be revoked, or too new for this node to know.
func (h *Handler) servePublicMetrics(w http.ResponseWriter, r *request) error {
	promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := h.Metrics.Gather()
		private := func(f *dto.MetricFamily) bool { return !slices.Contains(publicMetrics, f.GetName()) }
		return slices.DeleteFunc(families, private), err
	}), promhttp.HandlerOpts{}).ServeHTTP(w, r.Request)
	return nil
}

// visibleMetrics returns only the metrics of policies that the caller may see.
func (r *request) visibleMetrics(all prometheus.Gatherer) ([]*dto.MetricFamily, error) {
	visible := func(l *dto.LabelPair) bool { return l.GetName() == "policy" && r.Sees(l.GetValue()) }
	families, err := all.Gather()
	for _, f := range families {
		f.Metric = slices.DeleteFunc(f.Metric, func(m *dto.Metric) bool {
			return !slices.ContainsFunc(m.Label, visible)
		})
	}
	return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return len(f.Metric) == 0 }), err
}

func (h *Handler) getVersion(w http.ResponseWriter, _ *request) error {
	return respondOK(w, h.version())
}

// version is also the answer to a client's ping, so it must be cheap.
func (h *Handler) version() api.Version {
	v := h.Version
	v.ClusterID = h.ClusterID()
	return v
}

func (h *Handler) getCluster(w http.ResponseWriter, r *request) error {
	cluster := h.reports.get(h.Cluster)
	// Encode empty lists as [], not null.
	if cluster.Nodes == nil {
		cluster.Nodes = []api.ClusterNode{}
	}
	if cluster.Shards == nil {
		cluster.Shards = []api.ShardStatus{}
	}
	switch enforcement := cluster.Enforcement; {
	case !r.HasRole(api.RoleRead):
		cluster = routingInfo(&cluster)
	case !r.SeesAll():
		cluster = routingInfo(&cluster)
		cluster.Enforcement = enforcement // it applies to every namespace, and explain reports it too
	default:
		cluster.DeletedPolicies = h.deletedPolicies()
	}
	return respondOK(w, cluster)
}

// sharedReports lets concurrent requests share the work of describing the cluster. In a failover, all clients ask at
// once. It is no cache, because a stale leader would delay them: each gets a report that was begun after it arrived.
type sharedReports struct {
	begun atomic.Uint64 // counts the reports

	mu   sync.Mutex // held while a report is built
	last api.Cluster
}

// get returns a report from build. The caller must not change what its fields point to.
func (s *sharedReports) get(build func() api.Cluster) api.Cluster {
	begunBefore := s.begun.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.begun.CompareAndSwap(begunBefore, begunBefore+1) {
		s.last = build()
	}
	return s.last
}

// routingInfo returns the part of c that clients need to find the leaders.
func routingInfo(c *api.Cluster) api.Cluster {
	part := api.Cluster{
		ClusterID: c.ClusterID, NodeID: c.NodeID, Nodes: []api.ClusterNode{}, Shards: []api.ShardStatus{},
		SlotMap: c.SlotMap, NoCluster: c.NoCluster, Removed: c.Removed, Moving: c.Moving, Redacted: true,
		Format: api.Format{Active: c.Format.Active, Newest: c.Format.Active}, // what the client may send
	}
	for _, n := range c.Nodes {
		part.Nodes = append(part.Nodes, api.ClusterNode{ID: n.ID, HTTP: n.HTTP, Reachable: n.Reachable})
	}
	for _, s := range c.Shards {
		part.Shards = append(part.Shards,
			api.ShardStatus{ID: s.ID, Leader: s.Leader, Term: s.Term, Members: []api.MemberStatus{}})
	}
	return part
}

func (h *Handler) getOpenAPI(w http.ResponseWriter, _ *request) error {
	respondBytes(w, http.StatusOK, api.MediaYAML, rlstore.OpenAPI)
	return nil
}
