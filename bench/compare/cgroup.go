package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// cpuPeriod is a tenth of the kernel's default, so that a limited process resembles one on a slow CPU.
const cpuPeriod = 10 * time.Millisecond

// limitNodes gives each node its own share of one CPU.
func (l *lab) limitNodes(nodes process.Cluster, share float64) error {
	for _, n := range nodes {
		dir, err := limitProcessor(n.Proc.PID(), share)
		l.cgroups = append(l.cgroups, dir)
		if err != nil {
			return err
		}
	}
	return nil
}

// limitProcessor moves a process into a new cgroup with a share of one CPU. Remove that directory once the
// process has ended, even after an error.
func limitProcessor(pid int, share float64) (dir string, _ error) {
	const minQuota = 1000 // µs, the kernel's minimum
	quota := max(minQuota, int64(share*float64(cpuPeriod.Microseconds())))
	period := int64(float64(quota) / share)
	root := "/sys/fs/cgroup"
	settings := [][2]string{{"cpu.max", fmt.Sprint(quota, period)}}
	if _, err := os.Stat(root + "/cpu/cpu.cfs_quota_us"); err == nil { // version 1
		root += "/cpu"
		settings = [][2]string{{"cpu.cfs_period_us", fmt.Sprint(period)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)}}
	}
	dir, err := os.MkdirTemp(root, "rlstore-compare-")
	if err != nil {
		return "", fmt.Errorf("cannot limit a node's processor time; run this as root: %w", err)
	}
	for _, s := range append(settings, [2]string{"cgroup.procs", fmt.Sprint(pid)}) {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, s[0]), []byte(s[1]), 0))
	}
	return dir, err
}
