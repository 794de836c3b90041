package raftnode

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/hostmemory"
	"github.com/rlstore/rlstore/internal/util/lookup"
	"github.com/rlstore/rlstore/observe/webhook"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/layout2"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// Config configures a node. The flags of rlstore serve set the first block.
type Config struct {
	Name            string // default: random at the first start, then the one on disk
	DataDir         string
	RaftAdvertise   string // host:port at which other nodes reach Listener
	HTTPAdvertise   string // base URL of the API, for other nodes and clients
	BootstrapExpect int    // how many nodes start a new cluster; 0 joins one
	Join            []string
	AutoApprove     bool          // admits any node that can connect to Listener
	Shards          int           // how many shards a new cluster gets
	ShardsIsDefault bool          // nobody has asked for Shards, so the cluster may have another number
	FsyncInterval   time.Duration // if above 0, takes don't wait for the disk
	Zone            string        // nodes in the same zone may fail together
	Version         string
	// RootTokenFingerprint is set if this node has a root token, which keeps auth on in the whole cluster.
	RootTokenFingerprint string
	WebhookSecrets       webhook.Secrets // may be nil
	// BackupTo, if set, is where the node saves backups; see [archive.Config].
	BackupTo                   string
	BackupInterval, BackupKeep time.Duration

	// Listener receives all traffic between nodes. The node closes it.
	Listener net.Listener
	// Names finds all nodes behind a name in Join. If it is nil, each name stands for one node.
	Names *lookup.Names
	// Dial connects to the Listener of another node. The default is TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// WebhookTransport, if set, replaces the network for webhooks.
	WebhookTransport http.RoundTripper
	// OpenDisk opens the node's data. The default is [disk.Open] of DataDir, which is migrated if necessary.
	OpenDisk func() (disk.Disk, error)
	// OnCatalogChange, if set, runs after each catalog command. It blocks the state machine.
	OnCatalogChange func()
	// OnEvents, if set, gets the events of each shard's entries once, and when the leader appended it. It must not block.
	OnEvents func(events []api.Event, appendedAt time.Time)
	// Clock is the source of cluster time. The default is clustertime.MonotonicClock.
	Clock clustertime.Clock
	// WallClock is the source of the time of day. The default is clustertime.WallClock.
	WallClock clustertime.Clock
	// CPUTime returns the CPU time that the node has used. Without it, the node never counts as busy.
	CPUTime func() time.Duration
	// Memory is how much memory the node may use, in bytes. A new cluster chooses its bucket memory
	// accordingly. The default is the machine's or container's limit.
	Memory int64
	// Health, if set, reports problems in the rest of the process, for this node's status.
	Health func() Health
	// OnFatal, if set, is called once, with an error after which the process must end.
	OnFatal func(error)
	Logger  *slog.Logger

	// ElectionTimeout is how long a follower waits for its leader. It must be the same on all
	// nodes. The default is 1 s, which suits a LAN.
	ElectionTimeout time.Duration
	// SnapshotBytes is how much log a group writes at most between two snapshots. The default is
	// 64 MiB.
	SnapshotBytes uint64
	// TrailingBytes is how much log a group keeps behind a snapshot, for followers that were briefly
	// unreachable. The default is 16 MiB.
	TrailingBytes uint64
	// CallerMemory is a shard's memory for sessions, holds and request ids. It must be the same on all nodes, so
	// only simulations set it.
	CallerMemory int
	// OnApply is for tests. It gets every command after this node has applied it, in the order of the
	// group's log. It blocks the state machine. It must not keep the entry.
	OnApply func(group uint32, l *raft.Log)

	// finishRemovalsEvery is how often the catalog's leader looks for removals that no request is finishing. Only tests
	// set it.
	finishRemovalsEvery time.Duration
}

// Handlers answer the calls from other nodes that are meant for the rest of the process.
type Handlers struct {
	// Forward decides a binary batch that a peer has forwarded to this node.
	Forward func(context.Context, group.Forwarded) ([]byte, error)
	// Query answers another node's [Node.QueryPeers] call. The answer is sent as JSON.
	Query func(ctx context.Context, query json.RawMessage) (any, error)
	// Flush answers another node's [Node.FlushOnPeers] call.
	Flush func(ctx context.Context, keys json.RawMessage) (any, error)
}

// Health is what operators should know about a node, apart from its groups and its disk.
type Health struct {
	Problem           string    // what is wrong with the node, or ""
	Warnings          []string  // what needs attention soon
	CertificateExpiry time.Time // when its first certificate expires; zero without TLS
	Load              api.Load
}

func (c *Config) setDefaults() {
	if c.CPUTime == nil {
		c.CPUTime = func() time.Duration { return 0 }
	}
	if c.OnEvents == nil {
		c.OnEvents = func([]api.Event, time.Time) {}
	}
	if c.Clock == nil {
		c.Clock = clustertime.MonotonicClock
	}
	if c.WallClock == nil {
		c.WallClock = clustertime.WallClock
	}
	c.Memory = cmp.Or(c.Memory, hostmemory.Limit(os.DirFS("/")))
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Dial == nil {
		c.Dial = mesh.DialTCP
	}
	if c.Health == nil {
		c.Health = func() Health { return Health{} }
	}
	if c.OnCatalogChange == nil {
		c.OnCatalogChange = func() {}
	}
	if c.OpenDisk == nil {
		c.OpenDisk = func() (disk.Disk, error) { return layout2.Open(c.DataDir, c.Logger) }
	}
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, time.Second)
	c.finishRemovalsEvery = cmp.Or(c.finishRemovalsEvery, time.Second)
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, 64<<20)
	c.TrailingBytes = cmp.Or(c.TrailingBytes, 16<<20)
}
