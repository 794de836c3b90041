package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/rlstore/rlstore/cluster-test/process"
)

var (
	cgroupDir = flag.String("cgroup", "/sys/fs/cgroup/cpu",
		"capped: a writable cgroup `directory` whose children have the cpu controller, of version 1 or 2")
	// Nine nodes must leave enough for the load generator.
	share = flag.Float64("cap", 0.06*float64(runtime.NumCPU()), "capped: `processors` for each node, at least 0.05")
)

// capPeriod is in microseconds. It is short, so that a throttled node misses no heartbeats.
const capPeriod = 20_000

// cgroups has a new cgroup for each node.
type cgroups map[*process.Node]string

// limit gives each node at most this many processors.
func (c cgroups) limit(nodes process.Cluster, processors float64) (err error) {
	quota := int(processors * capPeriod)
	for _, n := range nodes {
		if c[n] == "" {
			if c[n], err = os.MkdirTemp(*cgroupDir, "rlstore-scale-"); err != nil {
				return err
			}
		}
		if err = c.write(n, "cpu.max", quota, capPeriod); errors.Is(err, os.ErrNotExist) { // version 1
			err = cmp.Or(c.write(n, "cpu.cfs_period_us", capPeriod), c.write(n, "cpu.cfs_quota_us", quota))
		}
		if err == nil {
			err = c.write(n, "cgroup.procs", n.Proc.PID())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// write never creates the file, so it fails in a directory that is no cgroup.
func (c cgroups) write(n *process.Node, file string, values ...any) error {
	f, err := os.OpenFile(filepath.Join(c[n], file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(f, values...)
	return errors.Join(err, f.Close())
}

// remove deletes the cgroups. Their nodes must have ended.
func (c cgroups) remove() {
	for _, dir := range c {
		_ = os.Remove(dir)
	}
}
