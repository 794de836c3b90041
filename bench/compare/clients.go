package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"syscall"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

// storeWithClients is a store, and the program goclients with the client of the same version.
type storeWithClients struct {
	distantStore
	goClients string // "" for Redis
}

// buildClients returns the candidates that -stores selects.
func (r *run) buildClients(ctx context.Context, candidates []distantStore) (stores []storeWithClients, _ error) {
	kinds, err := choose("-stores", r.stores, candidates)
	if err != nil {
		return nil, err
	}
	for _, kind := range kinds {
		s := storeWithClients{distantStore: kind}
		if s.program, err = s.find(r, ctx); err != nil {
			return nil, err
		}
		if s.isRedis() {
			err = checkRedis(ctx)
		} else {
			s.goClients, err = buildCaller(ctx, kind, goClientsPackage)
		}
		if err != nil {
			return nil, err
		}
		stores = append(stores, s)
	}
	syscall.Sync() // or the first measurement would wait for the disk to write these programs
	return stores, nil
}

// runClients runs goclients. Only an open loop calls eachSecond.
func (s storeWithClients) runClients(
	ctx context.Context, clients int, load loadgen.Config, args []string, eachSecond func(loadgen.Progress),
) (*loadgen.Result, error) {
	config, err := json.Marshal(load)
	if err != nil {
		return nil, err
	}
	flags := []string{"-clients", fmt.Sprint(clients), "-load", string(config),
		"-warmup", load.Warmup.String(), "-duration", load.Duration.String()}
	cmd := exec.CommandContext(ctx, s.goClients, slices.Concat(flags, args)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	lines := json.NewDecoder(out)
	for {
		var line struct {
			Second loadgen.Progress
			Result *loadgen.Result
		}
		if err := lines.Decode(&line); err != nil || line.Result != nil {
			return line.Result, cmp.Or(cmd.Wait(), err)
		}
		eachSecond(line.Second)
	}
}

// clientsLoad is a running store, and a line of the table.
type clientsLoad struct {
	storeWithClients
	cluster    distantCluster
	pprofAddrs []string // by node
}

func (l *clientsLoad) figure() string { return l.String() + " clients" }

// measureClients gives each caller a client of its own, so that no client can gather takes into batches.
func (r *run) measureClients(ctx context.Context, out io.Writer) error {
	stores, err := r.buildClients(ctx, distantStores)
	if err != nil {
		return err
	}
	var loads []*clientsLoad
	for _, s := range stores {
		l, err := r.newClientsLoad(s)
		if err != nil {
			return err
		}
		defer l.cluster.close()
		if err := l.cluster.start(ctx, cmp.Or(r.roundTrip, noRelay), nil); err != nil {
			return withLogs(err, l.cluster.nodes())
		}
		loads = append(loads, l)
	}
	r.figures = figures{}
	steal := startSteal()
	for round := range r.rounds {
		for _, l := range alternate(round, loads) {
			if err := errors.Join(r.driveClients(ctx, l), ctx.Err()); err != nil {
				return fmt.Errorf("%s: %w", l, err)
			}
		}
	}
	r.steal = steal()
	return r.printClientsTable(ctx, out, loads)
}

func (r *run) newClientsLoad(s storeWithClients) (*clientsLoad, error) {
	dir, err := r.newDir(s.String())
	if err != nil {
		return nil, err
	}
	l := &clientsLoad{storeWithClients: s}
	if s.isRedis() {
		l.cluster = &distantRedis{servers: newNodes(s.program, dir)}
		return l, nil
	}
	l.cluster = newDistantRlstore(s.program, dir, false)
	if r.profiles != "" {
		for _, n := range l.cluster.nodes() {
			addr := process.FreeAddr()
			n.Args = append(n.Args, "--pprof-addr", addr)
			l.pprofAddrs = append(l.pprofAddrs, addr)
		}
	}
	return l, nil
}

func (r *run) driveClients(ctx context.Context, l *clientsLoad) error {
	leader, err := l.cluster.leader(ctx)
	if err != nil {
		return err
	}
	door := l.cluster.doors()[leader]
	load := r.load(callers, 1)
	if l.isRedis() {
		primary := &redisStore{addr: door.redis, increx: true, replicated: true}
		defer primary.Close()
		err := r.drive(ctx, l.figure(), primary, load)
		return errors.Join(err, primary.deleteKeys()) // or they would expire during the next store's turn
	}
	if r.profiles != "" {
		r.pprofAddr = l.pprofAddrs[leader]
		defer r.profile(ctx, l.figure())()
	}
	result, err := l.runClients(ctx, callers, load, []string{"http://" + door.http}, nil)
	if err != nil {
		return err
	}
	return r.keep(l.figure(), result)
}

func (r *run) printClientsTable(ctx context.Context, out io.Writer, loads []*clientsLoad) error {
	header := []string{"store", "takes/s", "p50 in ms", "p99 in ms"}
	for _, other := range loads[1:] {
		header = append(header, "rate ÷ that of "+other.String())
	}
	w := newTable(out)
	w.header(header...)
	for _, l := range loads {
		cells := []string{l.String()}
		for _, suffix := range []string{"", " p50", " p99"} {
			cells = append(cells, amount(r.figures.median(l.figure()+suffix)))
		}
		for _, other := range loads[1:] {
			cells = append(cells, r.figures.ratios(l.figure(), other.figure()))
		}
		w.line(cells...)
	}
	fmt.Fprintf(w, "\nEach of %d callers has its own client. Redis runs INCREX with replicas and fsync.\n", callers)
	fmt.Fprintf(w, "shards: %s, %s per measurement, rounds: %d\n%s\n", shards(), r.duration, r.rounds, r.machine(ctx))
	return w.Flush()
}

// shards returns the setting that the nodes inherit.
func shards() string { return cmp.Or(os.Getenv("RLSTORE_SHARDS"), "the default") }
