package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"
)

// plan is what happens in a run. It depends only on the seed and the length.
type plan struct {
	Seed   uint64        `json:"seed"`
	Length time.Duration `json:"length_ns"` // of the faults
	Nodes  int           `json:"nodes"`     // at the start: 3 or 5
	Shards int           `json:"shards"`
	Steps  []step        `json:"steps"`
}

// step is one fault of a plan. Draw is the seed of its details, such as the node.
type step struct {
	At    time.Duration `json:"at_ns"` // since the first
	Kind  string        `json:"kind"`
	Lasts time.Duration `json:"lasts_ns"`
	Draw  uint64        `json:"draw"`
}

const (
	// The time between two faults.
	minGap = 900 * time.Millisecond
	maxGap = 4 * time.Second
	// calm is the time without new faults at the end.
	calm = 3 * time.Second
)

// newPlan returns a random plan. No kind of fault is repeated before all others have happened.
func newPlan(seed uint64, length time.Duration) plan {
	rng := rand.New(rand.NewPCG(seed, 0))
	p := plan{Seed: seed, Length: length, Nodes: 3, Shards: 2 + rng.IntN(3)}
	if rng.IntN(4) == 0 {
		p.Nodes = 5
	}

	var able []fault // faults that are short enough for the run
	for _, f := range kinds {
		if f.shortest <= length/3 {
			able = append(able, f)
		}
	}
	gap := min(max((length-calm)/time.Duration(len(able)), minGap), maxGap)
	var deck []fault
	for at := time.Duration(0); at < length-calm; at += gap {
		if len(deck) == 0 {
			deck = slices.Clone(able)
			rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		f := deck[0]
		deck = deck[1:]
		longest := max(f.shortest, min(f.longest, length/6))
		p.Steps = append(p.Steps, step{
			At:   at + time.Duration(rng.Int64N(int64(gap))),
			Kind: f.kind, Lasts: f.shortest + time.Duration(rng.Int64N(int64(longest-f.shortest)+1)),
			Draw: rng.Uint64(),
		})
	}
	return p
}

func (p plan) String() string {
	return fmt.Sprintf("seed %d, %v, %d nodes, %d shards, %d faults", p.Seed, p.Length, p.Nodes, p.Shards, len(p.Steps))
}

func readPlan(file string) (p plan, err error) {
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(b, &p)
	}
	return p, err
}

// upTo returns a random duration below d.
func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
