package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

const (
	crowdRate         = 2000 // takes a second, of all clients together
	crowdDeadline     = time.Second
	crowdCallers      = 2 * crowdRate    // so that one is free even if all takes wait until their deadline
	crowdWarmUp       = 14 * time.Second // the clients join during its first half
	secondsBeforeKill = 2                // they show whether the cluster was well
)

// errOverloaded means that takes failed or fell behind by themselves, so a kill would have shown nothing.
var errOverloaded = errors.New("overloaded before the kill")

// crowdOutcome is one round with a killed leader. Its failed takes appear as denied; see goclients.
type crowdOutcome struct {
	seconds     []loadgen.Progress // including those before the kill
	result      *loadgen.Result
	connections float64 // opened after the kill, for each client
}

var crowdColumns = []string{
	"failed takes", "longest wait in ms", "worst second's p99 in ms", "new connections for each client",
}

// cells returns a figure for each of crowdColumns. Takes that were never sent count as failed.
func (o crowdOutcome) cells() []float64 {
	var p99 time.Duration
	for _, s := range o.seconds[secondsBeforeKill:] {
		p99 = max(p99, s.P99)
	}
	failed := o.result.Denied + o.result.Unsent
	return []float64{float64(failed), o.result.Latency.Max, ms(p99), o.connections}
}

// measureCrowd prints what a killed leader costs many Go clients. Each round has a line, because a median would hide
// a rare storm of connections.
func (r *run) measureCrowd(ctx context.Context, out io.Writer) error {
	if r.clients < 1 || r.after < 2*crowdDeadline {
		return fmt.Errorf("-clients must be at least 1, and -after at least %s", 2*crowdDeadline)
	}
	stores, err := r.chooseStores(ctx, r.stores, treeAndRelease)
	if err != nil {
		return err
	}
	w := newTable(out)
	w.header(append([]string{"store"}, crowdColumns...)...)
	steal := startSteal()
	for round := range r.rounds {
		for _, s := range alternate(round, stores) {
			log.Printf("round %d of %d: %s", round+1, r.rounds, s)
			o, err := r.crowdRound(ctx, s)
			if errors.Is(err, errOverloaded) {
				w.line(s.String(), err.Error())
				continue
			}
			if err != nil {
				return fmt.Errorf("%s: %w", s, err)
			}
			cells := []string{s.String()}
			for _, figure := range o.cells() {
				cells = append(cells, amount(figure))
			}
			w.line(cells...)
		}
	}
	r.steal = steal()
	fmt.Fprintf(w, "\n%d Go clients with TLS and a token send %d takes a second, with a deadline of %s.\n",
		r.clients, crowdRate, crowdDeadline)
	fmt.Fprintf(w, "%s after the kill\n%s\n", r.after, r.machine(ctx))
	return w.Flush()
}

// crowdRound starts three new nodes with certificates and a token, and kills a leader.
func (r *run) crowdRound(ctx context.Context, kind store) (o crowdOutcome, _ error) {
	defer r.stop()
	s, err := r.startStore(ctx, kind)
	if err != nil {
		return o, err
	}
	load := r.load(crowdCallers, 1)
	load.Rate = crowdRate
	load.Warmup = crowdWarmUp
	load.Duration = secondsBeforeKill*time.Second + r.after + 100*time.Millisecond // so that the last second is reported
	args := slices.Concat(s.clientFlags, []string{"-timeout", crowdDeadline.String()}, s.trio.cluster.URLs())

	var before float64
	errKill := errOverloaded
	o.result, err = s.runClients(ctx, r.clients, load, args, func(p loadgen.Progress) {
		o.seconds = append(o.seconds, p)
		second := len(o.seconds) - secondsBeforeKill
		log.Printf("  second %d: %.0f /s, p99 %s ms, %d failed", second, p.TakesPerSecond, amount(ms(p.P99)), p.Denied)
		if second == 0 && !slices.ContainsFunc(o.seconds, isOverloaded) {
			before, errKill = killLeader(ctx, s.trio)
		}
	})
	after, errCount := acceptedConnections()
	o.connections = (after - before) / float64(r.clients)
	return o, cmp.Or(err, errKill, errCount)
}

// isOverloaded reports whether a second before the kill had failures, or ended far too late.
func isOverloaded(p loadgen.Progress) bool {
	return p.Denied > 0 || p.Elapsed > (secondsBeforeKill+1)*time.Second
}

// killLeader kills the leader of one shard, and returns [acceptedConnections] from just before that.
func killLeader(ctx context.Context, nodes *rlstoreTrio) (accepted float64, _ error) {
	asked := time.Now()
	leaderOf, err := nodes.leaders(ctx)
	if err != nil {
		return 0, err
	}
	accepted, err = acceptedConnections()
	log.Printf("  killing the leader; finding it took %s ms", amount(ms(time.Since(asked))))
	nodes.cluster[leaderOf("any key")].Proc.Kill()
	return accepted, err
}

var passiveOpens = regexp.MustCompile(`(?m)^Tcp:(?: -?\d+){5} (\d+)`)

// acceptedConnections returns how many TCP connections all programs on this machine have accepted. Unlike a hook in
// TLS, the kernel also counts those that a client abandons during the handshake.
func acceptedConnections() (float64, error) {
	counters, err := os.ReadFile("/proc/net/snmp")
	if err != nil {
		return 0, err
	}
	match := passiveOpens.FindSubmatch(counters)
	if match == nil {
		return 0, errors.New("/proc/net/snmp has no counters for TCP")
	}
	return strconv.ParseFloat(string(match[1]), 64)
}
