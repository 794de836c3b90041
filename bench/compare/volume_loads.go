package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"time"
)

// volumeLoad is a value of -only for the measurement on volumes. Redis gets each with its Lua script and with INCREX.
type volumeLoad struct {
	name
	title          string
	protocol       string // "" for one Go client, and "clients" for one for each caller
	callers, batch int
	rate           int64     // 0 for as many as possible
	figure         string    // the suffix of the figure that is compared; "" is takes a second, where more is better
	settings       []setting // for Redis, and for the Redis port
}

var volumeLoads = []volumeLoad{
	{"one", "one caller, Go: median wait in ms", "", 1, 1, 0, " p50", oneCaller},
	{"json", "600 a second, JSON: median wait in ms", "json", callers, 1, 600, " p50", singleCallers},
	{"clients", "64 callers, a client for each: takes a second", "clients", callers, 1, 0, "", ownConnections},
	{"go", "64 callers, Go: takes a second", "", callers, 1, 0, "", singleCallers},
	{"ready", "64 callers, Go, beside ready-made pipelines: takes a second", "", callers, 1, 0, "", readyMade},
	{"resp", "64 callers, Redis port: takes a second", "resp", callers, 1, 0, "", singleCallers},
	{"batches", "batches of 1,000: takes a second", "", hotCallers, batch, 0, "", largeBatches},
	{"light", "200 a second, Go: the nodes' processor ms/s", "", callers, 1, 200, " processor", singleCallers},
}

// storeOnVolumes is a store whose three nodes each have a volume.
type storeOnVolumes struct {
	storeWithClients
	distantCluster
	volumes []*volume
}

func (s *storeOnVolumes) countsWrites() bool { return !s.isRedis() && s.volumes != nil }

// noVolume is the value of -fs that runs the same loads on the disk of -dir.
const noVolume = "plain"

// measureOnVolumes lets the stores take turns on the same three volumes.
func (r *run) measureOnVolumes(ctx context.Context, out io.Writer) error {
	loads, errLoads := choose("-only", r.only, volumeLoads)
	kinds, errStores := r.buildClients(ctx, distantStores)
	if err := errors.Join(errLoads, errStores); err != nil {
		return err
	}
	var volumes []*volume
	for len(volumes) < 3 && r.fileSystem != noVolume {
		v, err := r.mountVolume(ctx)
		if err != nil {
			return err
		}
		defer v.unmount()
		volumes = append(volumes, v)
	}
	var stores []*storeOnVolumes
	for _, kind := range kinds {
		s, err := r.startOnVolumes(ctx, kind, volumes)
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
		defer s.close()
		stores = append(stores, s)
		if s.isRedis() {
			sameServers := *s
			sameServers.name = "increx"
			stores = append(stores, &sameServers)
		}
	}
	r.figures = figures{}
	steal := startSteal()
	for _, l := range loads {
		for round := range r.rounds {
			for _, s := range alternate(round, stores) {
				if err := r.measureVolumeLoad(ctx, l, s); err != nil {
					return fmt.Errorf("%s, %s: %w", l, s, err)
				}
			}
		}
	}
	r.steal = steal()
	return r.printVolumeTable(ctx, out, loads, stores)
}

func (r *run) startOnVolumes(ctx context.Context, kind storeWithClients, volumes []*volume) (*storeOnVolumes, error) {
	dir, err := r.newDir(kind.String())
	if err != nil {
		return nil, err
	}
	s := &storeOnVolumes{kind, newDistantRlstore(kind.program, dir, false), volumes}
	if kind.isRedis() {
		s.distantCluster = &distantRedis{servers: newNodes(kind.program, dir)}
	}
	for i, v := range volumes {
		if err := v.host(s.nodes()[i]); err != nil {
			return nil, err
		}
	}
	if err := s.start(ctx, cmp.Or(r.roundTrip, noRelay), nil); err != nil {
		s.close()
		return nil, withLogs(err, s.nodes())
	}
	return s, nil
}

func (r *run) measureVolumeLoad(ctx context.Context, l volumeLoad, s *storeOnVolumes) error {
	name := fmt.Sprint(s, " ", l)
	measure := func(with setting) error { return r.countVolumeLoad(ctx, name, l, s, with) }
	if s.isRedis() || l.protocol == "resp" {
		return r.keepBest(name, l.figure, l.settings, measure)
	}
	return measure(setting{})
}

// countVolumeLoad runs a load, and adds what it has cost the nodes to the figures.
func (r *run) countVolumeLoad(ctx context.Context, name string, l volumeLoad, s *storeOnVolumes, with setting) error {
	before, errBefore := s.count(ctx)
	errLoad := r.driveVolumeLoad(ctx, name, l, s, with)
	after, errAfter := s.count(ctx)
	r.figures.add(name+" processor", ms(after.processor-before.processor)/after.at.Sub(before.at).Seconds())
	r.figures.add(name+" writes", (after.writes-before.writes)/(after.entries-before.entries))
	return errors.Join(errBefore, errLoad, errAfter)
}

func (r *run) driveVolumeLoad(ctx context.Context, name string, l volumeLoad, s *storeOnVolumes, with setting) error {
	load, door := r.load(l.callers, l.batch), s.doors()[0]
	load.Rate = l.rate
	switch {
	case s.isRedis():
		primary, err := dialRedis(door.redis)
		if err != nil {
			return err
		}
		defer primary.Close()
		primary.replicated = true
		primary.increx = s.name == "increx"
		err = r.driveWith(ctx, name, primary, with, l.rate)
		return errors.Join(err, primary.deleteKeys())
	case l.protocol == "resp":
		port := &redisStore{addr: door.redis}
		defer port.Close()
		return r.driveWith(ctx, name, port, with, l.rate)
	case l.protocol == "clients":
		result, err := s.runClients(ctx, l.callers, load, []string{"http://" + door.http}, nil)
		if err != nil {
			return err
		}
		return r.keep(name, result)
	case l.protocol == "json":
		take, err := dialProtocol(l.protocol, door.http, mainPolicy)
		if err != nil {
			return err
		}
		return r.drive(ctx, name, single(take), load)
	}
	withOwnClient := *r
	withOwnClient.rlstore = s.program
	return withOwnClient.bench(ctx, []string{"http://" + door.http}, name, load)
}

// totals are sums over three nodes.
type totals struct {
	at              time.Time
	processor       time.Duration
	writes, entries float64
}

var commitIndex = regexp.MustCompile(`(?m)^rlstore_shard_commit_index\S* (\S+)$`)

func (s *storeOnVolumes) count(ctx context.Context) (t totals, errs error) {
	t.at = time.Now()
	t.processor, errs = processorTime(s.nodes())
	if !s.countsWrites() {
		return t, errs
	}
	for i, n := range s.nodes() {
		writes, errWrites := s.volumes[i].writes()
		metrics, errMetrics := n.Get(ctx, "/metrics")
		t.writes, errs = t.writes+writes, errors.Join(errs, errWrites, errMetrics)
		for _, match := range commitIndex.FindAllStringSubmatch(string(metrics), -1) {
			index, err := strconv.ParseFloat(match[1], 64)
			t.entries, errs = t.entries+index, errors.Join(errs, err)
		}
	}
	return t, errs
}

func (r *run) printVolumeTable(ctx context.Context, out io.Writer, loads []volumeLoad, stores []*storeOnVolumes) error {
	others := stores[len(stores)-1:]
	if others[0].isRedis() {
		others = stores[len(stores)-2:] // the script and INCREX
	}
	header := []string{"load", "store", "median of the rounds"}
	for _, other := range others {
		header = append(header, "times better than "+other.String())
	}
	w := newTable(out)
	w.header(append(header, "a device's writes for each entry")...)
	for _, l := range loads {
		for _, s := range stores {
			name, writes := fmt.Sprint(s, " ", l), "–"
			cells := []string{l.title, s.String(), amount(r.figures.median(name + l.figure))}
			for _, other := range others {
				cells = append(cells, r.timesBetter(l, s, other))
			}
			if s.countsWrites() {
				writes = fmt.Sprintf("%.2f", r.figures.median(name+" writes"))
			}
			w.line(append(cells, writes)...)
		}
	}
	if r.fileSystem != noVolume {
		fmt.Fprintf(w, "\nEach node has %s on a model of a cloud volume.", r.fileSystem)
	}
	fmt.Fprintf(w, "\nshards: %s\n%s\n", shards(), r.machine(ctx))
	return w.Flush()
}

// timesBetter returns the median and the range of the rounds' ratios.
func (r *run) timesBetter(l volumeLoad, s, other *storeOnVolumes) string {
	ours := fmt.Sprint(s, " ", l) + l.figure
	theirs := fmt.Sprint(other, " ", l) + l.figure
	if l.figure != "" { // less is better
		return r.figures.ratios(theirs, ours)
	}
	return r.figures.ratios(ours, theirs)
}
