package main

import (
	"cmp"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

// load is the traffic of one key. Each mode gets the same takes, with its default settings.
type load struct {
	limit     string // as in a policy's file
	processes int
	perSecond float64 // takes of all processes

	far       bool          // the cluster is 80 ms away instead of 2
	uneven    bool          // each process gets half the takes of the one before
	maxCost   int64         // costs are random up to this; 0 means 1
	calmFor   time.Duration // at first, there are only a fifth as many takes
	overdraws bool
	steady    bool  // the pauses between takes are equal
	job       int64 // a further process takes so many tokens at once in each second
}

const (
	fixed100   = "algorithm: fixed_window, rate: 100, per: 1s"
	sliding100 = "algorithm: sliding_window, rate: 100, per: 1s"
	first100   = "algorithm: first_use_window, rate: 100, per: 1s"
	fixed1000  = "algorithm: fixed_window, rate: 1000, per: 1s"
	fixed500   = "algorithm: fixed_window, rate: 500, per: 1s"
	sliding500 = "algorithm: sliding_window, rate: 500, per: 1s"
	bucket100  = "rate: 100, per: 1s"
)

// mainLoads are held to targets in the tests.
var mainLoads = []load{
	{limit: fixed100, processes: 10, perSecond: 500},
	{limit: fixed100, processes: 10, perSecond: 500, far: true},
	{limit: fixed100, processes: 10, perSecond: 80},
	{limit: sliding100, processes: 10, perSecond: 500},
	{limit: "algorithm: fixed_window, rate: 600, per: 1m", processes: 10, perSecond: 2000},
	{limit: bucket100, processes: 10, perSecond: 500},
	{limit: bucket100, processes: 30, perSecond: 3000},
	{limit: first100, processes: 10, perSecond: 500},
	{limit: first100, processes: 1, perSecond: 500},
}

var furtherLoads = []load{
	{limit: fixed100, processes: 30, perSecond: 3000},
	{limit: fixed100, processes: 30, perSecond: 3000, far: true},
	{limit: bucket100, processes: 30, perSecond: 3000, far: true},
	{limit: bucket100, processes: 10, perSecond: 500, far: true},
	{limit: sliding100, processes: 10, perSecond: 500, far: true},
	{limit: fixed100, processes: 10, perSecond: 80, far: true},
	{limit: bucket100, processes: 10, perSecond: 80},
	{limit: sliding100, processes: 10, perSecond: 80},
	{limit: fixed100, processes: 3, perSecond: 150},
	{limit: "rate: 450, per: 1s", processes: 10, perSecond: 500},
	{limit: fixed500, processes: 10, perSecond: 500},
	{limit: sliding500, processes: 10, perSecond: 500},
	{limit: "rate: 1200, per: 1s", processes: 10, perSecond: 500},
	{limit: "algorithm: fixed_window, rate: 1200, per: 1s", processes: 10, perSecond: 500},
	{limit: "rate: 500, per: 1s", processes: 10, perSecond: 2000, calmFor: 5 * time.Second},
	{limit: fixed100 + ", keep: 2", processes: 10, perSecond: 500},
	{limit: fixed100, processes: 10, perSecond: 500, uneven: true},
	{limit: bucket100, processes: 10, perSecond: 500, uneven: true},
	{limit: fixed100, processes: 10, perSecond: 500, maxCost: 10},
	{limit: bucket100, processes: 10, perSecond: 500, maxCost: 10},
	{limit: "algorithm: fixed_window, rate: 10, per: 1s", processes: 10, perSecond: 200},
	{limit: "rate: 5, per: 1s", processes: 10, perSecond: 200},
	{limit: fixed100, processes: 10, perSecond: 500, overdraws: true},
	{limit: fixed100, processes: 1, perSecond: 500},
	{limit: bucket100, processes: 1, perSecond: 500},
	{limit: sliding100, processes: 1, perSecond: 500},
	{limit: first100, processes: 10, perSecond: 500, far: true},
	{limit: first100, processes: 10, perSecond: 80},
	{limit: fixed1000, processes: 2, perSecond: 60, job: 800},
	{limit: fixed1000, processes: 200, perSecond: 5000},
}

func (l load) String() string {
	s := fmt.Sprintf("{%s}, %d processes, %g/s", l.limit, l.processes, l.perSecond)
	note := func(applies bool, text string) {
		if applies {
			s += ", " + text
		}
	}
	note(l.far, "80 ms away")
	note(l.uneven, "uneven")
	note(l.maxCost > 1, "mixed costs")
	note(l.calmFor > 0, "sudden")
	note(l.overdraws, "overdraws")
	note(l.steady, "steady")
	note(l.job > 0, fmt.Sprint("beside a job that takes ", l.job))
	return s
}

const (
	loadLength = 20 * time.Second
	slot       = 10 * time.Millisecond
	slotsPerS  = int(time.Second / slot)
)

// outcome is what a mode has made of a load.
type outcome struct {
	allowed  []int64 // tokens, by slot
	requests int64
	denied   float64 // the share of takes, without those of a job
	waited   float64 // the share of takes that waited for the cluster
}

// worldWith returns a world whose policy has one limit.
func worldWith(mode, limit string, seed uint64) *world {
	docs, errs := policydoc.ParseAll(fmt.Appendf(nil, "{name: p, mode: %s, limits: [{%s}]}", mode, limit))
	if errs != nil {
		panic(policydoc.Problem(errs))
	}
	return newWorld(seed, &docs[0].Policy)
}

func (l load) run(mode string, seed uint64) outcome {
	w := worldWith(mode, l.limit, seed)
	o := outcome{allowed: make([]int64, loadLength/slot)}
	w.overdraws = l.overdraws
	w.onAdmit = func(cost int64) { o.allowed[w.now/slot] += cost }
	trip := 2 * time.Millisecond
	if l.far {
		trip = 80 * time.Millisecond
	}
	edges := make([]*edge, l.processes)
	for i := range edges {
		edges[i] = w.newEdge(trip)
	}
	if l.job > 0 {
		job := w.newEdge(trip)
		for at := time.Second / 2; at < loadLength; at += time.Second {
			w.after(at, func() { job.take("k", l.job) })
		}
	}
	rng := rand.New(rand.NewPCG(seed, 1)) // not the world's, which depends on the mode
	for {
		pause := time.Duration(rng.ExpFloat64() / l.perSecond * float64(time.Second))
		if l.steady {
			pause = time.Duration(float64(time.Second) / l.perSecond)
		}
		if w.now < l.calmFor {
			pause *= 5
		}
		if w.now+pause >= loadLength {
			break
		}
		w.run(pause)
		at := rng.IntN(len(edges))
		if l.uneven {
			at = bits.TrailingZeros64(rng.Uint64()) % len(edges)
		}
		edges[at].take("k", 1+rng.Int64N(cmp.Or(l.maxCost, 1)))
	}
	c := collect(edges)
	o.requests, o.waited = w.requests, 1-c.share(c.local)
	o.denied = c.share(c.denied)
	return o
}

func sum(tokens []int64) (n float64) {
	for _, t := range tokens {
		n += float64(t)
	}
	return n
}

// bySecond returns the allowed tokens in each second of the clock.
func (o outcome) bySecond() (tokens []float64) {
	for second := range slices.Chunk(o.allowed, slotsPerS) {
		tokens = append(tokens, sum(second))
	}
	return tokens
}

// longestGap returns the longest time without an allowed take.
func (o outcome) longestGap() (longest time.Duration) {
	var gap time.Duration
	for _, tokens := range o.allowed {
		gap += slot
		if tokens > 0 {
			gap = 0
		}
		longest = max(longest, gap)
	}
	return longest
}

// accuracy compares a mode with strict. All but extraGap are ratios.
type accuracy struct {
	allowed, busiestSecond, requests float64
	extraGap                         time.Duration
}

func (o outcome) over(strict outcome) accuracy {
	return accuracy{
		allowed:       sum(o.allowed) / sum(strict.allowed),
		busiestSecond: slices.Max(o.bySecond()) / slices.Max(strict.bySecond()),
		requests:      float64(o.requests) / float64(strict.requests),
		extraGap:      o.longestGap() - strict.longestGap(),
	}
}

// printModes prints how close leased and soft come to strict.
func printModes(seed uint64) {
	fmt.Println("Each cell has allowed tokens, the busiest second and requests over strict's; then the extra gap, and the")
	fmt.Print("takes that waited.\n\n| load | leased | soft |\n| --- | --- | --- |\n")
	for _, l := range slices.Concat(mainLoads, furtherLoads) {
		strict := l.run("strict", seed)
		fmt.Print("| ", l)
		for _, mode := range []string{"leased", "soft"} {
			o := l.run(mode, seed)
			a := o.over(strict)
			fmt.Printf(" | %.2f, %.2f, %.2f; %.1f s, %.0f%%",
				a.allowed, a.busiestSecond, a.requests, max(0, a.extraGap.Seconds()), 100*o.waited)
		}
		fmt.Println(" |")
	}
}
