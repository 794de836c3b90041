// Command fleet simulates many edges in front of one cluster, and prints how much load reaches the cluster.
//
// It runs the real membucket tables and the real state machine in virtual time. There is no Raft and no queueing, so
// the home cluster answers each batch after one round trip. Takes arrive at random times and at random edges, and their
// keys follow a Zipf distribution.
//
// A run covers only a few seconds, which is enough because leases are renewed about once a second. If that would still
// exceed -max-takes, it simulates only some of the edges, each at its full rate, and scales the limit and the results
// in proportion.
package main

import (
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// fleet describes a run.
type fleet struct {
	seed             uint64
	edges            int
	keys             uint64
	zipf             float64 // the exponent
	limit            int64   // tokens per second for each key, and its burst
	roundTrip        time.Duration
	warmUp, duration time.Duration
	maxTakes         float64
}

func main() {
	log.SetFlags(0)
	var f fleet
	flag.Uint64Var(&f.seed, "seed", 1, "seed of the random numbers")
	flag.IntVar(&f.edges, "edges", 1000, "number of edges")
	flag.Uint64Var(&f.keys, "keys", 1_000_000, "number of keys")
	flag.Float64Var(&f.zipf, "zipf", 1.1, "exponent of the Zipf distribution; more than 1")
	flag.Int64Var(&f.limit, "limit", 100_000_000, "each key's tokens per second, and its burst")
	flag.DurationVar(&f.roundTrip, "round-trip", 80*time.Millisecond, "round trip between an edge and home")
	flag.DurationVar(&f.warmUp, "warm-up", 3*time.Second, "virtual time before the measurement")
	flag.DurationVar(&f.duration, "duration", 3*time.Second, "virtual time to measure")
	flag.Float64Var(&f.maxTakes, "max-takes", 6e5, "simulate fewer edges if a run would have more takes")
	rates := flag.String("rates", "1e4,1e5,3e5,1e6,1e7", "takes per second of the whole fleet; one run for each")
	modes := flag.String("modes", "", "instead, compare the modes on one key, and draw them in this SVG `file`")
	flag.Parse()
	if *modes != "" {
		printModes(f.seed)
		if err := os.WriteFile(*modes, drawModes(f.seed), 0o644); err != nil {
			log.Fatal(err)
		}
		return
	}
	if f.edges < 1 || f.keys < 1 || !(f.zipf > 1) || f.limit < 1 || f.limit > api.MaxCost || f.duration <= 0 ||
		f.roundTrip < 0 || f.warmUp < 0 {
		log.Fatalf("-edges, -keys and -duration must be positive, -zipf more than 1, -limit 1 to %d, "+
			"and no duration negative", int64(api.MaxCost))
	}
	fmt.Println("| takes/s | edges simulated | answered locally | denied | operations/s at home |")
	fmt.Println("| --- | --- | --- | --- | --- |")
	for text := range strings.SplitSeq(*rates, ",") {
		rate, err := strconv.ParseFloat(text, 64)
		if err != nil || !(rate >= 1 && rate <= 1e9) {
			log.Fatalf("-rates has %q; use numbers from 1 to 1e9, separated by commas", text)
		}
		r := f.run(rate)
		fmt.Printf("| %.0f | %d | %.1f%% | %.1f%% | %.0f |\n", rate, r.edges, 100*r.local, 100*r.denied, r.homeOps)
	}
}

type result struct {
	edges         int     // simulated
	local, denied float64 // shares of all takes
	homeOps       float64 // per second, for the whole fleet
}

// run simulates the fleet at a total rate of takes per second.
func (f fleet) run(rate float64) result {
	affordable := min(1, f.maxTakes/(rate*(f.warmUp+f.duration).Seconds()))
	edges := make([]*edge, max(1, int(affordable*float64(f.edges))))
	part := float64(len(edges)) / float64(f.edges)
	limit := max(1, int64(float64(f.limit)*part))

	w := newWorld(f.seed, leasedPolicy(tokenBucket(limit, limit)))
	for i := range edges {
		edges[i] = w.newEdge(f.roundTrip)
	}
	keys := rand.NewZipf(w.rng, f.zipf, 1, f.keys-1)
	w.atRandom(func() float64 { return rate * part }, func() {
		edges[w.rng.IntN(len(edges))].take(strconv.FormatUint(keys.Uint64(), 10), 1)
	})
	w.run(f.warmUp)
	w.homeOps = 0
	collect(edges)
	w.run(f.duration)
	c := collect(edges)
	return result{len(edges), c.share(c.local), c.share(c.denied), float64(w.homeOps) / part / f.duration.Seconds()}
}

func tokenBucket(perSecond, burst int64) api.Limit {
	return api.Limit{Algorithm: "token_bucket", Rate: perSecond, Per: api.Duration(time.Second), Burst: burst}
}

// leasedPolicy returns a policy with one limit, and the default lease_ttl.
func leasedPolicy(limit api.Limit) *api.Policy {
	limit.Name = "limit"
	p := policy.New("p")
	p.Mode, p.LeaseTTL, p.Limits = "leased", api.Duration(5*time.Second), []api.Limit{limit}
	return &p
}
