package main

import (
	"context"
	"fmt"
	"log"
	"slices"
)

// setting is one way for a client of Redis to send a load.
type setting struct {
	callers int
	batch   int // takes in each caller's ready-made pipeline
	auto    int // pipelines that AutoPipeline may have on their way; if 0, each caller has its own connection
}

// The settings for each load. The best one depends on the command, the disk and the replicas, so we try them all.
var (
	oneCaller      = []setting{{1, 1, 0}}
	ownConnections = []setting{{callers, 1, 0}}
	singleCallers  = []setting{{callers, 1, 0}, {callers, 1, 1}, {callers, 1, 4}}
	readyMade      = []setting{{1, callers, 0}, {2, callers / 2, 0}, {4, callers / 4, 0}} // as many takes on their way
	largeBatches   = []setting{{4, batch, 0}, {16, batch, 0}}
)

func (s setting) String() string {
	if s.auto > 0 {
		return fmt.Sprintf("AutoPipeline with %d in flight", s.auto)
	}
	return fmt.Sprintf("connections: %d, takes on each: %d", s.callers, s.batch)
}

// hopeless is the share of the best result below which a setting is left out of later rounds.
const hopeless = 0.6

// keepBest calls measure for each setting, and keeps only the figures of the best. It compares the figure name+suffix.
// Without a suffix, that is takes a second; with one, less is better.
func (r *run) keepBest(name, suffix string, settings []setting, measure func(setting) error) error {
	if left, ok := r.promising[name]; ok {
		settings = left
	}
	kept := r.figures
	defer func() { r.figures = kept }()
	trials := map[setting]figures{}
	score := func(s setting) float64 {
		if suffix == "" {
			return trials[s].last(name)
		}
		return 1 / trials[s].last(name+suffix)
	}
	best := settings[0]
	for _, s := range settings {
		r.figures = figures{}
		if err := measure(s); err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
		if len(settings) > 1 {
			log.Printf("    (%s)", s)
		}
		trials[s] = r.figures
		if score(s) > score(best) {
			best = s
		}
	}
	for figure := range trials[best] {
		kept.add(figure, trials[best].last(figure))
	}
	if r.promising == nil {
		r.promising = map[string][]setting{}
	}
	isHopeless := func(s setting) bool { return score(s) < hopeless*score(best) }
	r.promising[name] = slices.DeleteFunc(slices.Clone(settings), isHopeless)
	return nil
}

// driveWith measures one setting. A rate of 0 means as many takes as possible.
func (r *run) driveWith(ctx context.Context, name string, s *redisStore, with setting, rate int64) error {
	load := r.load(with.callers, with.batch)
	load.Rate = rate
	if with.auto == 0 {
		return r.drive(ctx, name, s, load)
	}
	take, conn, err := s.autoPipelined(with.auto)
	if err != nil {
		return err
	}
	defer conn.Close()
	return r.drive(ctx, name, take, load)
}
