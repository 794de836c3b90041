package events

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// pollInterval is how often a watcher looks for new leaders and members. If a shard changes its leader twice in that
// time, only the last change becomes an event. Changes to the catalog are never missed.
const pollInterval = 200 * time.Millisecond

// Node is what a [Watcher] watches.
type Node interface {
	Cluster() api.Cluster
	CatalogView() *catalogfsm.View
}

// Watcher turns the changes that a node sees into events. It reports no changes until [Watcher.Start], because a node
// that is starting replays old log entries.
type Watcher struct {
	report  func(api.Event)
	created time.Time

	started atomic.Bool // true once the fields below are set
	node    Node
	cluster api.Cluster // as of the last event; only Run uses it

	mu      sync.Mutex       // guards catalog, and keeps its events in order
	catalog *catalogfsm.View // as of the last event
}

// NewWatcher returns a watcher that passes each event to report, which must be safe for concurrent use.
func NewWatcher(report func(api.Event)) *Watcher {
	return &Watcher{report: report, created: time.Now()}
}

// Start begins watching a node that has caught up. atStartup is the cluster as the node knew it before catching up.
// The watcher uses it to report members that joined or left while the node was down.
func (w *Watcher) Start(node Node, atStartup api.Cluster) {
	w.node, w.cluster, w.catalog = node, node.Cluster(), node.CatalogView()
	if isNew := len(atStartup.Shards) == 0; !isNew {
		w.cluster.Nodes = atStartup.Nodes
	}
	w.started.Store(true)
}

// Run looks for changes until ctx ends. Call it after Start.
func (w *Watcher) Run(ctx context.Context) {
	poll.Every(ctx, pollInterval, func(context.Context) {
		w.reportNow(updateCluster(&w.cluster, w.node.Cluster()))
		w.CheckCatalog() // a snapshot may have replaced the catalog
	})
}

// CheckCatalog reports what has changed in the catalog since the last call. Call it after each command.
func (w *Watcher) CheckCatalog() {
	if !w.started.Load() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if next := w.node.CatalogView(); next.Revision != w.catalog.Revision {
		w.reportNow(catalogEvents(w.catalog, next))
		w.catalog = next
	}
}

// ReportEntry reports the events of a log entry, unless the node is replaying it. A node may serve takes before it has
// caught up with all shards, and a key warns only once, so new entries can't wait for [Watcher.Start].
func (w *Watcher) ReportEntry(events []api.Event, appendedAt time.Time) {
	if w.started.Load() || appendedAt.After(w.created) {
		w.reportNow(events)
	}
}

// reportNow adds a timestamp to each event and reports it.
func (w *Watcher) reportNow(events []api.Event) {
	at := time.Now().UTC().Format("2006-01-02T15:04:05.000Z07:00")
	for _, e := range events {
		e.At = at
		w.report(e)
	}
}
