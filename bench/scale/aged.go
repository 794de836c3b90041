package main

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
)

var (
	agedSizes  = flag.String("sizes", "1,10", "aged: comma-separated `list` of multiples of the usual size")
	agedBackup = flag.String("save", "", "aged: also write the aged state to this backup `file`")
)

const (
	starts      = 5 // how often a start is measured
	agedTimeout = 20 * time.Minute
)

// aged measures a cluster with one shard that has served for months.
type aged struct{ customers, addresses int }

func measureAged(ctx context.Context) error {
	for text := range strings.SplitSeq(*agedSizes, ",") {
		size, err := strconv.ParseFloat(text, 64)
		if err != nil || size < 0.01 {
			return fmt.Errorf("-sizes has %q; use numbers from 0.01 on, such as 1,10", text)
		}
		a := aged{int(size * usualCustomers), int(size * usualAddresses)}
		fmt.Printf("%d customers with %d rows each, %d addresses, %d policies\n",
			a.customers, agedDays, a.addresses, agedPolicies)
		if err := withCluster(ctx, 1, a.measure); err != nil {
			return err
		}
		if err := a.measureRedis(ctx); err != nil {
			return fmt.Errorf("measure Redis: %w", err)
		}
	}
	return nil
}

func (a aged) measure(ctx context.Context, nodes process.Cluster, c *client.Client) error {
	if _, err := c.SetSettings(ctx, api.Settings{BucketMemory: 4 << 30}); err != nil {
		return err
	}
	backup, err := a.makeBackup(ctx, c)
	if err == nil && *agedBackup != "" {
		err = os.WriteFile(*agedBackup, backup, 0o600)
	}
	if err != nil {
		return err
	}
	debug.FreeOSMemory() // now, rather than during a measurement
	fmt.Printf("  the backup has %.1f MB\n", float64(len(backup))/1e6)
	if err := measureBackups(ctx, nodes, backup); err != nil {
		return err
	}
	if err := a.measureStart(ctx, "start of a member", nodes[2]); err != nil {
		return err
	}
	nodes.Kill()
	if err := measureRecover(ctx, nodes[0]); err != nil {
		return err
	}
	alone := process.NewNode(*bin, filepath.Dir(nodes[0].Dir), nodes[0].ID)
	if err := cmp.Or(os.RemoveAll(alone.Dir), os.Rename(alone.Dir+"-recovered", alone.Dir)); err != nil {
		return err
	}
	defer func() { alone.Proc.Kill() }()
	return a.measureStart(ctx, "start from a fresh snapshot", alone)
}

// cost is what a step has needed.
type cost struct{ cpu, wall time.Duration }

func (c cost) String() string {
	return fmt.Sprintf("%6.2f s of processor time, %6.2f s on the clock", c.cpu.Seconds(), c.wall.Seconds())
}

// report prints a cost, and the resident memory of the process.
func report(step string, c cost, p *process.Process) error {
	mib, err := memoryOf(p)
	fmt.Printf("  %-30s %v; %d MiB, at most %d\n", step, c, mib["VmRSS:"], mib["VmHWM:"])
	return err
}

// measureBackups restores a backup and saves another one, both through the first node.
func measureBackups(ctx context.Context, nodes process.Cluster, backup []byte) error {
	c, err := client.New(nodes[:1].URLs(), client.WithTimeout(agedTimeout))
	if err != nil {
		return err
	}
	defer c.Close()
	err = measureCall(ctx, "restore", nodes, func() error {
		_, err := c.RestoreSnapshot(ctx, bytes.NewReader(backup), int64(len(backup)), true)
		return err
	})
	if err != nil {
		return err
	}
	return measureCall(ctx, "backup", nodes, func() error { return c.SaveSnapshot(ctx, io.Discard) })
}

// measureCall reports what a call costs the first node. Then it lets all nodes finish what the call has caused.
func measureCall(ctx context.Context, step string, nodes process.Cluster, call func() error) error {
	p, began := nodes[0].Proc, time.Now()
	before, errBefore := p.CPUTime()
	err := call()
	after, errAfter := p.CPUTime()
	if err := cmp.Or(errBefore, err, errAfter); err != nil {
		return fmt.Errorf("%s: %w", step, err)
	}
	err = report(step, cost{after - before, time.Since(began)}, p)
	for _, n := range nodes {
		err = cmp.Or(err, waitIdle(ctx, n.Proc))
	}
	return err
}

func waitIdle(ctx context.Context, p *process.Process) error {
	return p.WaitFor(ctx, agedTimeout, func(context.Context) error {
		before, errBefore := p.CPUTime()
		time.Sleep(time.Second)
		after, errAfter := p.CPUTime()
		if after-before > time.Second/10 {
			return fmt.Errorf("process %d is still busy", p.PID())
		}
		return cmp.Or(errBefore, errAfter)
	})
}

func measureRecover(ctx context.Context, n *process.Node) error {
	cmd, began := exec.CommandContext(ctx, *bin, "recover", "--yes", "--data-dir", n.Dir), time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("recover: %w: %s", err, out)
	}
	used := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	fmt.Printf("  %-30s %v\n", "recover", cost{used, time.Since(began)})
	return nil
}

// measureStart reports a node's start, and checks that the node has the aged state.
func (a aged) measureStart(ctx context.Context, step string, n *process.Node) error {
	n.Proc.Kill()
	start := func() (*process.Process, error) {
		err := n.Start()
		return n.Proc, err
	}
	if err := measureStarts(ctx, step, start, n.Ready); err != nil {
		return err
	}
	c, err := client.New([]string{n.URL()}, client.WithTimeout(agedTimeout))
	if err != nil {
		return err
	}
	defer c.Close()
	rows, errRows := c.Usage(ctx, api.UsageQuery{Policy: agedPolicyName(0), Window: api.WindowAll, Limit: 1})
	buckets, errBuckets := bucketsOf(ctx, n)
	if err := cmp.Or(errRows, errBuckets); err != nil {
		return err
	}
	if rows.Total != a.customers*agedDays || int(buckets) < a.addresses {
		return fmt.Errorf("%s: the node has %d rows and %.0f buckets", step, rows.Total, buckets)
	}
	return nil
}

// measureStarts reports the median cost from a start until ready succeeds. It kills each process except the last.
func measureStarts(ctx context.Context, step string, start func() (*process.Process, error),
	ready func(context.Context) error) (err error) {
	var p *process.Process
	var cpu, wall [starts]time.Duration
	for i := range starts {
		p.Kill()
		began := time.Now()
		if p, err = start(); err != nil {
			return err
		}
		if err := p.WaitFor(ctx, agedTimeout, ready); err != nil {
			return fmt.Errorf("%s: %w", step, err)
		}
		wall[i] = time.Since(began)
		if cpu[i], err = p.CPUTime(); err != nil {
			return err
		}
	}
	slices.Sort(cpu[:])
	slices.Sort(wall[:])
	return report(step, cost{cpu[starts/2], wall[starts/2]}, p)
}
