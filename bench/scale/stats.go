package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// memory is the memory usage of a process in bytes, from /proc.
type memory struct {
	resident, peak int64
	anonymous      int64 // heap and stacks
	file           int64 // mapped files, which the kernel can drop at any time
}

func memoryOf(n *process.Node) (m memory, err error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Proc.PID()))
	if err != nil {
		return m, err
	}
	fields := map[string]*int64{"VmRSS:": &m.resident, "VmHWM:": &m.peak, "RssAnon:": &m.anonymous, "RssFile:": &m.file}
	for line := range strings.Lines(string(status)) {
		f := strings.Fields(line)
		if len(f) != 3 || fields[f[0]] == nil {
			continue
		}
		kib, err := strconv.ParseInt(f[1], 10, 64)
		if err != nil {
			return m, err
		}
		*fields[f[0]] = kib << 10
	}
	return m, nil
}

func (c *cluster) printMemory(phase string) error {
	for _, n := range c.nodes {
		m, err := memoryOf(n)
		if err != nil {
			return err
		}
		fmt.Printf("%-9s %s uses %s of memory (heap %s, files %s); the maximum was %s\n",
			phase, n.ID, gib(m.resident), gib(m.anonymous), gib(m.file), gib(m.peak))
	}
	return nil
}

func gib(b int64) string { return fmt.Sprintf("%.3f GiB", float64(b)/(1<<30)) }

// cpuTime returns the CPU time that all nodes have used so far.
func (c *cluster) cpuTime() (sum time.Duration, err error) {
	for _, n := range c.nodes {
		used, err := n.Proc.CPUTime()
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

// metric returns the sum of a metric over all labels.
func metric(ctx context.Context, n *process.Node, name string) (sum float64, err error) {
	page, err := n.Get(ctx, "/metrics")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(page)) {
		rest, ok := strings.CutPrefix(line, name)
		if !ok || rest[0] != '{' && rest[0] != ' ' {
			continue
		}
		v, err := strconv.ParseFloat(strings.TrimSpace(rest[strings.LastIndexByte(rest, ' '):]), 64)
		if err != nil {
			return 0, err
		}
		sum += v
	}
	return sum, nil
}

// snapshotCounts returns how many snapshots each node has logged.
func (c *cluster) snapshotCounts() (counts []int, err error) {
	for _, n := range c.nodes {
		log, err := os.ReadFile(string(n.Log))
		if err != nil {
			return nil, err
		}
		counts = append(counts, bytes.Count(log, []byte(`msg="snapshot taken"`)))
	}
	return counts, nil
}

// worstApply returns an upper bound on the time that the node took to apply any entry.
func worstApply(ctx context.Context, n *process.Node) (time.Duration, error) {
	page, err := n.Get(ctx, "/metrics")
	if err != nil {
		return 0, err
	}
	var longest float64
	previous := "0" // buckets are cumulative, so an empty one has the count of the previous one
	for _, m := range applyBucket.FindAllStringSubmatch(string(page), -1) {
		bound, count := m[1], m[2]
		if count != previous {
			seconds, _ := strconv.ParseFloat(bound, 64)
			longest = max(longest, seconds)
		}
		previous = count
		if bound == "+Inf" { // the last bucket of a shard
			previous = "0"
		}
	}
	return time.Duration(min(longest, 3600) * float64(time.Second)), nil
}

var applyBucket = regexp.MustCompile(`rlstore_apply_seconds_bucket\{.*le="(.+)"\} (.+)`)
