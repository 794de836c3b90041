package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

// load is a value of -only.
type load struct {
	name
	title          string
	callers, batch int
	rate           int64     // 0 for as many as possible
	figure         string    // the suffix of the figure that is compared; "" is takes a second, where more is better
	settings       []setting // for Redis; nil if the load is only for rlstore
}

var loads = []load{
	{"shared", "64 callers of one client, beside ready-made pipelines", callers, 1, 0, "", readyMade},
	{"clients", "64 callers, a client for each", callers, 1, 0, "", ownConnections},
	{"batches", "batches of 1,000", hotCallers, batch, 0, "", largeBatches},
	{"one", "one caller: median wait in ms", 1, 1, 0, " p50", oneCaller},
	{"paced", "600 takes a second: median wait in ms", callers, 1, 600, " p50", singleCallers},
	{"hot", "64 callers of one client, on one key", callers, 1, 0, "", nil},
	{"json", "HTTP and JSON", callers, 1, 0, "", nil},
	{"check", "checks from a proxy", callers, 1, 0, "", nil},
	{"resp", "Redis port", callers, 1, 0, "", singleCallers},
	{"spring", "Redis port, one connection for all", callers, 1, 0, "", nil},
	{"envoy", "Envoy's service", callers, 1, 0, "", nil},
}

// localDisk is the value of -fs for the disk of -dir.
const localDisk = "local"

// measureLoads prints a table of the stores' speeds for each disk.
func (r *run) measureLoads(ctx context.Context, out io.Writer) error {
	rows, errRows := choose("-only", r.only, loads)
	columns, errColumns := r.chooseStores(ctx, cmp.Or(r.stores, "rlstore,lua,increx"), stores)
	if err := errors.Join(errRows, errColumns); err != nil {
		return err
	}
	for disk := range strings.SplitSeq(cmp.Or(r.fileSystem, localDisk+",ext4"), ",") {
		if disk != localDisk && r.fileSystem == "" && os.Geteuid() != 0 {
			fmt.Fprintln(out, "The cloud volume is left out, because its model needs root.")
			break
		}
		steal := startSteal()
		if err := r.measureOnDisk(ctx, disk, rows, columns); err != nil {
			return err
		}
		r.steal = steal()
		if err := r.figures.print(out, rows, columns); err != nil {
			return err
		}
		fmt.Fprintf(out, "\ndisk: %s, %d rounds of %s\n%s\n\n", disk, r.rounds, r.duration, r.machine(ctx))
	}
	return nil
}

// measureOnDisk alternates between the stores.
func (r *run) measureOnDisk(ctx context.Context, disk string, rows []load, columns []store) error {
	r.figures, r.promising = figures{}, nil
	defer func() { r.volumes = nil }()
	for len(r.volumes) < 3 && disk != localDisk {
		v, err := r.mountVolume(ctx, disk)
		if err != nil {
			return err
		}
		defer v.unmount()
		r.volumes = append(r.volumes, v)
	}
	defer r.stop()
	var running []*servers
	for _, kind := range columns {
		s, err := r.startStore(ctx, kind)
		if err == nil && !s.isRedis && r.nodeCPUs > 0 {
			err = r.limitNodes(s.trio.cluster, r.nodeCPUs)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
		running = append(running, s)
	}
	for _, l := range rows {
		for round := range r.rounds {
			for _, s := range alternate(round, running) {
				if err := errors.Join(r.measureLoad(ctx, l, s), ctx.Err()); err != nil {
					return fmt.Errorf("%s, %s: %w", l, s, err)
				}
			}
		}
	}
	return nil
}

// measureLoad adds one round to the figures.
func (r *run) measureLoad(ctx context.Context, l load, s *servers) error {
	name, config := fmt.Sprint(s, " ", l), r.load(l.callers, l.batch)
	config.Rate = l.rate
	defer r.profile(ctx, name, s)()
	asRedis := func(with setting) error { return r.driveWith(ctx, name, s.redis, with, l.rate) }
	if s.isRedis && l.settings == nil {
		return nil
	} else if s.isRedis {
		return errors.Join(r.keepBest(name, l.figure, l.settings, asRedis), s.redis.deleteKeys())
	}
	switch l.name {
	case "clients":
		result, err := s.runClients(ctx, l.callers, config, append(s.clientFlags, s.url), nil)
		if err != nil {
			return err
		}
		return r.keep(name, result)
	case "json":
		return r.wrk(ctx, name, s.url+"/v1/take", jsonTake, s.wrkFlags...)
	case "check":
		return r.wrk(ctx, name, s.url+"/v1/check/"+mainPolicy, proxyCheck, s.wrkFlags...)
	case "resp":
		return r.keepBest(name, l.figure, l.settings, asRedis)
	case "spring":
		conn, err := s.redis.conn()
		if err != nil {
			return err
		}
		defer s.redis.free(conn)
		return r.drive(ctx, name, shareConn(conn), config)
	case "envoy":
		return r.driveEnvoy(ctx, name, s)
	case "hot":
		config.Policy, config.Distribution = hotPolicy, loadgen.One
	}
	return r.bench(ctx, name, s, config)
}

// print writes the medians, and how many times faster the first store is than each other one.
func (f figures) print(out io.Writer, rows []load, columns []store) error {
	header := []string{"takes a second", columns[0].String()}
	for _, s := range columns[1:] {
		header = append(header, s.String(), "ratio to "+s.String())
	}
	w := newTable(out)
	w.header(header...)
	for _, l := range rows {
		first := fmt.Sprint(columns[0], " ", l) + l.figure
		cells := []string{l.title, amount(f.median(first))}
		for _, s := range columns[1:] {
			switch other := fmt.Sprint(s, " ", l) + l.figure; {
			case f[other] == nil:
				cells = append(cells, "", "")
			case l.figure == "":
				cells = append(cells, amount(f.median(other)), f.ratios(first, other))
			default:
				cells = append(cells, amount(f.median(other)), f.ratios(other, first))
			}
		}
		w.line(cells...)
	}
	return w.Flush()
}
