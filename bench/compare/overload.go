package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

const (
	nodeShare      = 0.15 // of a CPU, so that the callers are faster than the nodes, as a fleet is
	bestCallers    = 256  // so many callers, each with one take at a time, reach the best rate
	floodFactor    = 1.5  // times the best rate
	normalFactor   = 0.1
	floodDeadline  = time.Second
	floodSeconds   = 10
	settleSeconds  = 3 // the start of the flood, and of the time after it; neither counts
	secondsOfPeace = 6
)

var overloadColumns = []string{"best rate", "decided in the flood, a second", "% of the best", "failed takes afterward"}

// measureOverload prints how many takes of plain HTTP clients are decided in time, if they send more than the nodes can
// decide.
func (r *run) measureOverload(ctx context.Context, out io.Writer) error {
	stores, err := r.chooseStores(ctx, r.stores, treeAndRelease)
	if err != nil {
		return err
	}
	results := figures{}
	steal := startSteal()
	for round := range r.rounds {
		for _, s := range alternate(round, stores) {
			log.Printf("round %d of %d: %s", round+1, r.rounds, s)
			cells, err := r.overloadRound(ctx, s)
			if err != nil {
				return fmt.Errorf("%s: %w", s, err)
			}
			for i, column := range overloadColumns {
				results.add(s.String()+column, cells[i])
			}
		}
	}
	r.steal = steal()

	w := newTable(out)
	w.header(append([]string{"store"}, overloadColumns...)...)
	for _, s := range stores {
		cells := []string{s.String()}
		for _, column := range overloadColumns {
			cells = append(cells, amount(results.median(s.String()+column)))
		}
		w.line(cells...)
	}
	fmt.Fprintf(w, "\nEach node has %v of a processor. The flood has %v times the best rate, and a deadline of %s.\n",
		nodeShare, floodFactor, floodDeadline)
	fmt.Fprintf(w, "rounds: %d\n%s\n", r.rounds, r.machine(ctx))
	return w.Flush()
}

// overloadRound floods three new nodes, and returns a figure for each of overloadColumns.
func (r *run) overloadRound(ctx context.Context, kind store) ([]float64, error) {
	defer r.stop()
	kind.isPlain = true
	s, err := r.startStore(ctx, kind)
	if err != nil {
		return nil, err
	}
	nodes := s.trio
	if err := r.limitNodes(nodes.cluster, nodeShare); err != nil {
		return nil, err
	}
	pool := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: bestCallers}}
	defer pool.CloseIdleConnections()
	return r.overload(ctx, func(ctx context.Context, key string) (bool, error) {
		node := send.HTTP{Client: pool, Addr: nodes.cluster[rand.N(3)].HTTP, Timeout: floodDeadline}
		err := node.Call(ctx, "POST", "/v1/take", api.TakeRequest{Policy: counted.Name, Key: key}, nil)
		return err == nil, err
	})
}

func (r *run) overload(ctx context.Context, take single) ([]float64, error) {
	closedLoop, err := loadgen.Run(ctx, take, r.load(bestCallers, 1), nil)
	if err != nil {
		return nil, err
	}
	best := closedLoop.TakesPerSecond
	rates := slices.Concat(
		slices.Repeat([]int{int(floodFactor * best)}, floodSeconds),
		slices.Repeat([]int{int(normalFactor * best)}, secondsOfPeace))
	decided := r.sendAtRates(ctx, take, rates)
	log.Printf("  the best rate is %.0f; decided in each second: %v", best, decided)

	var inFlood, failed float64
	for _, n := range decided[settleSeconds:floodSeconds] {
		inFlood += float64(n) / (floodSeconds - settleSeconds)
	}
	for second := floodSeconds + settleSeconds; second < len(rates); second++ {
		failed += float64(rates[second]) - float64(decided[second])
	}
	return []float64{best, inFlood, 100 * inFlood / best, failed}, ctx.Err()
}

// sendAtRates sends so many takes in each second, without waiting for earlier ones. It returns how many of each second
// were decided within floodDeadline of the time at which they were due.
func (r *run) sendAtRates(ctx context.Context, take single, rates []int) []int64 {
	decided := make([]int64, len(rates))
	var takes sync.WaitGroup
	start := time.Now()
	for second, rate := range rates {
		for i := 0; i < rate && ctx.Err() == nil; i++ {
			due := start.Add(time.Duration(second*rate+i) * time.Second / time.Duration(rate))
			time.Sleep(time.Until(due))
			takes.Go(func() {
				ctx, cancel := context.WithDeadline(ctx, due.Add(floodDeadline))
				defer cancel()
				if _, err := take(ctx, fmt.Sprint("key:", rand.N(r.keys))); err == nil {
					atomic.AddInt64(&decided[second], 1)
				}
			})
		}
	}
	takes.Wait()
	return decided
}
