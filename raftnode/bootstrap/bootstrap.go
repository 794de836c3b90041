package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/util/lookup"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

const (
	retryEvery = 250 * time.Millisecond
	// warnEvery is how often the node logs why it is not in a cluster yet. The first warning is
	// delayed as well, which leaves time to start all nodes.
	warnEvery = 5 * time.Second
)

// Config holds the flags that say how to find or start a cluster.
type Config struct {
	Name    string        // --node-id; if empty, the name on disk, or a random one
	Self    member.Member // this node; [LoadOrCreate] doesn't need its id
	DataDir string        // for errors
	Expect  int           // how many nodes start a new cluster; 0 joins one
	Join    []string      // raft addresses
	Names   *lookup.Names // of Join; if nil, each stands for one node
	Shards  int           // how many shards a new cluster gets
	Memory  int64         // bytes that the node may use; 0 if unknown
}

// LoadOrCreate reads node.json and checks it against cfg. On the first start it creates the file,
// with a new member id.
func LoadOrCreate(data disk.Disk, cfg Config) (*disk.NodeFile, error) {
	file, err := disk.OpenNodeFile(data, cfg.DataDir)
	if err != nil {
		return nil, err
	}
	state, name := file.Get(), cfg.Name
	switch {
	case state.MemberID != "" && name != "" && state.MemberID.NodeID() != name:
		return nil, fmt.Errorf("data directory %s belongs to node %s, but --node-id is %s; "+
			"use --node-id %[2]s or an empty directory",
			cfg.DataDir, state.MemberID.NodeID(), name)
	case state.Removed:
		return nil, fmt.Errorf("node %s was removed from its cluster; %s", state.MemberID.NodeID(), member.ReuseHint)
	case state.ClusterID == "" && cfg.Expect == 0 && len(cfg.Join) == 0:
		return nil, errors.New("this node is not in a cluster yet; to join one, use --join; " +
			"to start an N-node cluster, use --bootstrap-expect N, plus --join if N is more than 1")
	case state.MemberID != "":
		return file, nil
	case name == "":
		name = fmt.Sprintf("node-%08x", rand.Uint32())
	}
	return file, file.Update(func(state *disk.NodeState) error { state.MemberID = member.NewID(name); return nil })
}

// Bootstrap finds or starts the cluster of a new node.
type Bootstrap struct {
	cfg          Config
	nodeFile     *disk.NodeFile
	port         *mesh.Port
	peers        *peers.Tracker
	logger       *slog.Logger
	whyNoCluster atomic.Pointer[string] // see WhyNoCluster
	doubt        atomic.Pointer[string] // see Doubt; nil before the first round
}

// New returns the bootstrap of a node.
func New(cfg Config, nodeFile *disk.NodeFile, port *mesh.Port, tracker *peers.Tracker, logger *slog.Logger) *Bootstrap {
	return &Bootstrap{cfg: cfg, nodeFile: nodeFile, port: port, peers: tracker, logger: logger}
}

// Handlers returns the handler that receives the coordinator's plan.
func (b *Bootstrap) Handlers() mesh.Handlers {
	accept := func(_ context.Context, p member.Plan) (any, error) {
		if doubt := b.Doubt(); doubt != "" { // it has arisen since the coordinator asked
			return nil, api.NewProblem(api.NoLeader, "%v", doubtError(b.cfg.Self.ID.NodeID(), doubt))
		}
		return nil, b.acceptPlan(&p)
	}
	return mesh.Handlers{rpc.MethodAcceptPlan: rpc.Handler(accept)}
}

// WhyNoCluster returns why the node is not in a cluster yet, or "" if it has just started.
func (b *Bootstrap) WhyNoCluster() string {
	if r := b.whyNoCluster.Load(); r != nil {
		return *r
	}
	return ""
}

// Run finds or starts a cluster for a node that has none. It keeps trying, unless waiting can't fix the error.
func (b *Bootstrap) Run(ctx context.Context) error {
	warned := time.Now()
	var fatal error
	err := poll.Until(ctx, retryEvery, func() bool {
		switch err := b.joinOrStart(ctx); {
		case errors.As(err, new(*fatalError)):
			fatal = err
		case err != nil && ctx.Err() == nil:
			b.whyNoCluster.Store(new(err.Error()))
			if time.Since(warned) > warnEvery {
				warned = time.Now()
				b.logger.Warn("not in a cluster yet; trying again", "reason", err)
			}
		}
		return fatal != nil || b.nodeFile.Get().ClusterID != ""
	})
	return cmp.Or(fatal, err)
}

// fatalError is an error that waiting can't fix.
type fatalError struct{ error }

const ownIDHint = "give each node its own --node-id"

// joinOrStart queries every node that it can find. Then it joins their cluster, or starts one if enough
// new nodes answer. A nil error doesn't mean that the cluster exists: another node may be the one to start it.
func (b *Bootstrap) joinOrStart(ctx context.Context) error {
	answers, failures := b.discover(ctx)
	doubt := b.doubtAfter(answers, failures)
	b.doubt.Store(&doubt)
	self := peers.Status{
		Member: b.cfg.Self, NewestFormat: header.Newest,
		BootstrapExpect: b.cfg.Expect, Shards: b.cfg.Shards, Memory: b.cfg.Memory,
	}
	nodes := map[string]peers.Status{self.ID.NodeID(): self}
	var inCluster []peers.Status
	for _, s := range answers {
		name := s.ID.NodeID()
		if name == self.ID.NodeID() && s.Raft != self.Raft {
			if s.ClusterID != "" {
				return &fatalError{fmt.Errorf("the node at %s has the same id as this one, %s, and is in a cluster. "+
					"To add this node to that cluster, start it with another --node-id and an empty data directory. "+
					"To replace that node, stop it, start this one again, and run 'rlstore cluster replace %[2]s'. "+
					"To start a separate cluster, remove that cluster's addresses from --join", s.Raft, name)}
			}
			return &fatalError{fmt.Errorf("the node at %s has the same id as this one, %s; %s",
				s.Raft, name, ownIDHint)}
		}
		if other, ok := nodes[name]; ok && other.Raft != s.Raft && other.ClusterID == s.ClusterID {
			return fmt.Errorf("the nodes at %s and %s both have the id %s; %s", other.Raft, s.Raft, name, ownIDHint)
		}
		nodes[name] = s
		if s.ClusterID != "" {
			inCluster = append(inCluster, s)
		}
	}
	switch {
	case len(inCluster) > 0:
		return b.join(ctx, inCluster)
	case b.cfg.Expect == 0:
		return fmt.Errorf("found no cluster at the addresses in --join%s", b.missingNodesHint(failures))
	case len(nodes) < b.cfg.Expect:
		return fmt.Errorf("found only %d of %d nodes%s", len(nodes), b.cfg.Expect, b.missingNodesHint(failures))
	case b.cfg.Expect == 1 && len(failures) > 0: // nodes that don't see each other would each start a cluster
		return fmt.Errorf("--bootstrap-expect is 1, but --join lists other nodes, which may be in a cluster%s",
			b.missingNodesHint(failures))
	case doubt != "":
		return doubtError(self.ID.NodeID(), doubt)
	}
	return b.startIfCoordinator(ctx, nodes)
}

// missingNodesHint returns the end of a message about missing nodes: which addresses failed, and what to do.
func (b *Bootstrap) missingNodesHint(failures map[string]error) string {
	var list []string
	advice := "Start the missing nodes, or correct --join"
	for _, addr := range slices.Sorted(maps.Keys(failures)) {
		list = append(list, fmt.Sprintf("%s (%v)", addr, mesh.Cause(failures[addr])))
		if mesh.CertificateError(failures[addr]) != nil {
			advice = "Check --certs-dir on all nodes"
		}
	}
	switch {
	case len(failures) > 0:
		return "; can't reach " + strings.Join(list, ", ") + ". " + advice
	case len(b.cfg.Join) == 0:
		return "; set --join to the raft addresses of the others, or add this node to theirs"
	}
	return ""
}

// discover asks every node that it can find for its status. It starts with the --join addresses, the members
// of the plan and the new nodes that have called, and then follows the new nodes in each answer. So one
// shared --join address is enough for all nodes to find each other. failures has the errors of the addresses that
// don't answer.
func (b *Bootstrap) discover(ctx context.Context) (answers []peers.Status, failures map[string]error) {
	failures = map[string]error{}
	next := slices.Concat(b.cfg.Join, raftAddrs(b.peers.Joiners()))
	if plan := b.nodeFile.Get().Plan; plan != nil {
		next = append(next, raftAddrs(plan.Members)...)
	}
	asked := map[string]bool{b.cfg.Self.Raft: true}
	for len(next) > 0 && len(asked) < peers.MaxJoiners {
		var wg sync.WaitGroup
		var mu sync.Mutex // guards next and the results
		round := next
		next = nil
		for _, addr := range round {
			if asked[addr] {
				continue
			}
			asked[addr] = true
			wg.Go(func() {
				found, err := b.askEach(ctx, addr)
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					failures[addr] = err
				}
				answers = append(answers, found...)
				for _, s := range found {
					next = append(next, raftAddrs(s.Joiners)...)
				}
			})
		}
		wg.Wait()
	}
	return answers, failures
}

func raftAddrs(members []member.Member) (addrs []string) {
	for _, m := range members {
		addrs = append(addrs, m.Raft)
	}
	return addrs
}
