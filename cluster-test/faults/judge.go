package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/workload"
)

func checkVerb(_ context.Context, args []string) error {
	f := flag.NewFlagSet("check", flag.ContinueOnError)
	if err := f.Parse(args); err != nil {
		return err
	}
	bad := 0
	for _, dir := range f.Args() {
		p, err := readPlan(filepath.Join(dir, "plan.json"))
		if err != nil {
			return err
		}
		r := newReport(p)
		if err := judge(dir, &r); err != nil {
			return err
		}
		fmt.Print(&r)
		bad += len(r.Violations)
	}
	if bad > 0 {
		return errViolations
	}
	return nil
}

// slack is how far cluster time may run ahead of the callers' clock, because the two are not read at the
// same moment.
const slack = 20 * time.Millisecond

// judge checks the files of a run and completes its report.
func judge(dir string, r *report) error {
	h, processes, err := readHistory(dir, r)
	if err != nil {
		return err
	}
	replicas, starts, err := readReplicas(dir)
	if err != nil {
		return err
	}
	if err := check.Check(check.Input{History: h, Replicas: replicas, Slack: slack, Instances: processes + starts}).Err(); err != nil {
		r.Violations = append(r.Violations, err.Error())
	}
	r.Checked, r.Starts = fmt.Sprint(h.Counts()), starts
	for _, log := range check.Logs(replicas) {
		r.Entries += len(log)
	}
	for _, op := range h.Ops {
		r.Ops[string(op.Outcome)]++
		if op.Code != "" {
			r.Codes[string(op.Code)]++
		}
	}
	for _, e := range h.Edits {
		r.Edits[string(e.Outcome)]++
	}
	r.Elections = elections(replicas)
	r.LongestGap = longestGap(h).Seconds()
	return nil
}

// readHistory reads the journals of all callers, and adds the violations in them to r.
func readHistory(dir string, r *report) (h *check.History, processes int, err error) {
	files, err := filepath.Glob(filepath.Join(dir, "journal.*.jsonl"))
	if err != nil {
		return nil, 0, err
	}
	h = &check.History{}
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return nil, 0, err
		}
		violations, err := workload.ReadJournal(f, h)
		f.Close()
		r.Violations = append(r.Violations, violations...)
		if err != nil {
			return nil, 0, fmt.Errorf("%s: %w", name, err)
		}
	}
	return h, len(files), nil
}

// readReplicas reads what each node applied, and counts the processes.
func readReplicas(dir string) (replicas []*check.Replica, starts int, err error) {
	nodes, err := filepath.Glob(filepath.Join(dir, "n*", "control"))
	if err != nil {
		return nil, 0, err
	}
	for _, control := range nodes {
		for run := 1; ; run++ {
			f, err := os.Open(filepath.Join(control, fmt.Sprintf("applied.%d.jsonl", run)))
			if os.IsNotExist(err) {
				break
			} else if err != nil {
				return nil, 0, err
			}
			rep := &check.Replica{Node: filepath.Base(filepath.Dir(control))}
			for dec := json.NewDecoder(f); ; {
				var e check.Entry
				if dec.Decode(&e) != nil { // the last line of a killed process can be incomplete
					break
				}
				rep.Entries = append(rep.Entries, e)
			}
			f.Close()
			replicas = append(replicas, rep)
			starts++
		}
	}
	return replicas, starts, nil
}

// elections counts the terms with an entry, except the first of each group.
func elections(replicas []*check.Replica) (n uint64) {
	terms := map[uint32]map[uint64]bool{}
	for _, r := range replicas {
		for _, e := range r.Entries {
			if terms[e.Group] == nil {
				terms[e.Group] = map[uint64]bool{}
			}
			terms[e.Group][e.Term] = true
		}
	}
	for _, t := range terms {
		n += uint64(len(t) - 1)
	}
	return n
}

// longestGap returns the longest time between two answers of the same shard.
func longestGap(h *check.History) time.Duration {
	answers := map[uint32][]int64{}
	for _, op := range h.Ops {
		if op.Outcome == check.Done && !op.Stale && op.Answer.Commit != nil &&
			(op.Answer.Source == "" || op.Answer.Source == api.SourceStore) {
			shard := op.Answer.Commit.Shard
			answers[shard] = append(answers[shard], op.Return)
		}
	}
	var longest int64
	for _, at := range answers {
		slices.Sort(at)
		for i := 1; i < len(at); i++ {
			longest = max(longest, at[i]-at[i-1])
		}
	}
	return time.Duration(longest)
}
