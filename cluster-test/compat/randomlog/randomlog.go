// Package randomlog generates scripts that mix all features of the state machine in package fsm. It executes each step
// as soon as it is generated, so that later steps can use the resulting receipts, holds and backups.
//
// A log has few keys and small limits, so that features interact within one bucket. Each log omits some features and
// uses others heavily; see Groce et al., "Swarm Testing" (2012). The logs aren't meant to be realistic, and they
// include limits and operations that a node would reject as invalid.
package randomlog

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/compat/script"
)

// Log is a script, with what this version's machine has shown in each step.
type Log struct {
	Summary string
	Steps   []script.Step
	Facts   [][]script.Fact
}

// Generate returns the log for a seed. It ends in the format newest or an earlier one, and ends early if the machine panics.
func Generate(seed uint64, newest uint8) (log *Log) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), player: script.NewPlayer(), log: new(Log)}
	defer func() {
		cause := recover()
		if cause != nil && cause != (machinePanicked{}) {
			panic(fmt.Sprintf("seed %d: %v", seed, cause))
		}
		log = g.log
	}()

	formats := pick(g, formatHistories[newest]...)
	g.format = formats[0]
	theme := g.chooseFeatures()
	g.log.Summary = fmt.Sprintf("formats %v, about %s", formats, theme)
	g.chooseTimes()
	g.chooseKeys()
	g.createPolicies()
	g.createCluster(g.randomRoutes())

	rounds := pick(g, 100, 200, 300) / len(formats)
	for _, format := range formats {
		g.upgrade(format)
		for range rounds {
			g.round()
			if g.oneIn(roundsPerFlood) {
				g.flood()
			}
		}
	}
	g.readEverything()
	return g.log
}

// formatHistories lists the formats that a log goes through, by the newest format of the release that it is for. Each release
// mostly gets its own format, because the earlier ones are compared with earlier releases.
var formatHistories = map[uint8][][]uint8{
	4: {
		{1}, {2}, {3}, {3}, {4}, {4}, {4}, {4}, {4}, {4}, {4},
		{1, 2}, {1, 3}, {2, 3}, {1, 4}, {2, 4}, {3, 4}, {3, 4}, {3, 4}, {2, 3, 4}, {1, 2, 3, 4},
	},
	5:  {{5}, {5}, {5}, {5}, {5}, {5}, {4, 5}, {4, 5}, {4, 5}, {2, 5}, {3, 5}, {3, 4, 5}},
	6:  {{6}, {6}, {6}, {6}, {6}, {6}, {5, 6}, {5, 6}, {5, 6}, {3, 6}, {4, 6}, {4, 5, 6}},
	7:  {{7}, {7}, {7}, {7}, {7}, {7}, {6, 7}, {6, 7}, {6, 7}, {4, 7}, {5, 7}, {5, 6, 7}},
	8:  {{8}, {8}, {8}, {8}, {8}, {8}, {7, 8}, {7, 8}, {7, 8}, {4, 8}, {6, 8}, {6, 7, 8}},
	9:  {{9}, {9}, {9}, {9}, {9}, {9}, {8, 9}, {8, 9}, {8, 9}, {4, 9}, {7, 9}, {7, 8, 9}},
	10: {{10}, {10}, {10}, {10}, {10}, {10}, {9, 10}, {9, 10}, {9, 10}, {4, 10}, {8, 10}, {8, 9, 10}},
	11: {{11}, {11}, {11}, {11}, {11}, {11}, {10, 11}, {10, 11}, {10, 11}, {4, 11}, {9, 11}, {9, 10, 11}},
	12: {{12}, {12}, {12}, {12}, {12}, {12}, {11, 12}, {11, 12}, {11, 12}, {4, 12}, {10, 12}, {10, 11, 12}},
}

type generator struct {
	*rand.Rand
	player *script.Player
	log    *Log

	format  uint8
	percent map[*feature]int // how often this log uses each feature

	clock
	catalog
	cluster
	callers
}

// round lets time pass, perhaps changes something, and sends an entry of operations.
func (g *generator) round() {
	g.passTime()
	g.repairPolicies()
	for _, e := range events {
		if g.uses(e.feature) {
			e.happen(g)
		}
	}
	s := g.busyShard()
	g.sendOperations(s)
	if g.oneIn(8) {
		g.snapshot(s.machine)
	}
}

// events are what happens between entries of operations.
var events = []struct {
	*feature
	happen func(*generator)
}{
	{edits, (*generator).editPolicy},
	{overrides, (*generator).editOverride},
	{deletions, (*generator).deletePolicy},
	{purges, (*generator).purge},
	{ticks, (*generator).tick},
	{clockJumps, (*generator).setClock},
	{gaps, (*generator).skipGap},
	{memoryLimits, (*generator).limitMemory},
	{disownedSlots, (*generator).disownSlots},
	{webhooks, (*generator).setWebhook},
	{acks, (*generator).acknowledge},
	{forks, (*generator).fork},
	{reloads, (*generator).reload},
	{backups, (*generator).saveBackup},
	{restores, (*generator).restoreBackup},
	{recoveries, (*generator).recoverCluster},
	{damagedEntries, (*generator).applyDamagedEntry},
	{forgedSnapshots, (*generator).loadForgedSnapshot},
	{openCaptures, (*generator).capture},
	{stalePeeks, (*generator).stalePeek},
	{listings, (*generator).list},
	{inspections, (*generator).inspect},
	{replays, (*generator).replayTake},
}

// machinePanicked ends [Generate].
type machinePanicked struct{}

// play adds a step to the log.
func (g *generator) play(s script.Step) []script.Fact {
	s.Damaged = s.Machine != 0 && s.Machine == g.lastCopy
	facts := g.player.Play(&s)
	g.log.Steps = append(g.log.Steps, s)
	g.log.Facts = append(g.log.Facts, facts)
	if len(named(script.Panic, facts)) > 0 {
		panic(machinePanicked{})
	}
	return facts
}

func named(name string, facts []script.Fact) []script.Fact {
	return slices.DeleteFunc(slices.Clone(facts), func(f script.Fact) bool { return f.Name != name })
}

func failed(facts []script.Fact) bool { return len(named(script.Failure, facts)) > 0 }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// between returns a number from low to high, inclusive.
func (g *generator) between(low, high int64) int64 { return low + g.Int64N(high-low+1) }

// amount returns a number of tokens from 1 to most, or rarely one near the bounds of the arithmetic.
func (g *generator) amount(most int64) int64 {
	if g.uses(hugeAmounts) {
		return pick[int64](g, api.MaxCost, api.MaxCost-1, api.MaxCost/2+1, 1<<g.IntN(40))
	}
	return g.between(1, most)
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// remember appends to a list that keeps only its newest elements.
func remember[T any](list []T, element T, keep int) []T {
	return append(list[max(0, len(list)+1-keep):], element)
}
