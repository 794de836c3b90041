// Command exporter reads data directories with file layout 2, and writes files for today's rlstore commands.
// migrate.sh builds it inside the source tree of commit 027e2c9, so that commit's own code reads the data.
//
//	exporter OUTPUT_DIR DATA_DIR...
//
// It creates a new directory in OUTPUT_DIR, and prints its path. In these names, a + replaces the / of a namespace:
//
//	NAME.policy.yaml        for 'rlstore policy apply'
//	NAME.overrides-N.yaml   for 'rlstore policy override set'
//	NAME.usage.csv          for 'rlstore usage import'
//	index                   a line for each policy: its name, its number of overrides and of counts, and the Unix
//	                        time at which the first of the windows in the CSV file ends, or 0
//	enforcement             that of the cluster
//	report.txt              what was exported and what was left out; also printed to standard error
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: exporter OUTPUT_DIR DATA_DIR...")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintf(os.Stderr, "cannot export: %v\n", err)
		os.Exit(1)
	}
}

func run(output string, dirs []string) error {
	for _, dir := range dirs {
		if err := checkOutside(output, dir); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(output, 0o700); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp(output, "copy-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	var copies, originals []string
	for i, dir := range dirs {
		to := filepath.Join(scratch, strconv.Itoa(i), "data")
		if err := os.Mkdir(filepath.Dir(to), 0o700); err != nil {
			return err
		}
		if err := raftnode.CopyStopped(dir, to); err != nil {
			return err
		}
		copies, originals = append(copies, to), append(originals, to, dir)
	}
	nameOriginals := strings.NewReplacer(originals...).Replace // the copies are gone when somebody reads a message

	now := time.Now()
	e, err := read(copies, now)
	if err != nil {
		return errors.New(nameOriginals(err.Error()))
	}
	dir, err := os.MkdirTemp(output, now.UTC().Format("export-20060102-150405-"))
	if err != nil {
		return err
	}
	if err := e.write(dir); err != nil {
		return err
	}
	report := nameOriginals(e.report())
	fmt.Fprint(os.Stderr, report)
	fmt.Println(dir)
	return os.WriteFile(filepath.Join(dir, "report.txt"), []byte(report), 0o600)
}

// checkOutside fails if output, which need not exist, is in the data directory.
func checkOutside(output, dataDir string) error {
	data, err := os.Stat(dataDir)
	if err != nil {
		return err
	}
	path, err := filepath.Abs(output)
	for ; err == nil && path != filepath.Dir(path); path = filepath.Dir(path) {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			path = resolved
		}
		if info, err := os.Stat(path); err == nil && os.SameFile(info, data) {
			return fmt.Errorf("%s is inside %s, which must not change; choose another directory", output, dataDir)
		}
	}
	return err
}

// export is the data of a cluster at one moment.
type export struct {
	catalog *fsm.Catalog
	usage   map[string]*usage // by policy
	found   *raftnode.Recovery

	left    fsm.LeftOut
	expired int      // overrides
	changes []string // sentences about what today's version doesn't accept
}

func read(dirs []string, now time.Time) (*export, error) {
	r, err := raftnode.NewReader(dirs)
	if err != nil {
		return nil, err
	}
	catalog, group := r.Catalog()
	if group.Lost {
		return nil, errors.New("the policies are unreadable; add the data directory of another node")
	}
	e := &export{catalog: catalog, usage: map[string]*usage{}, found: r.Report()}
	e.expired = catalog.RemoveOverrides(group.Idle(now), e.refusesPattern)
	for name := range catalog.View().Policies {
		e.usage[name] = newUsage()
	}
	for id := uint32(1); id <= r.Shards(); id++ {
		shard, group, err := r.Shard(id)
		if err != nil {
			return nil, err
		}
		shard.Export(catalog.View(), group.Idle(now), now, &e.left, func(c fsm.Count) { e.usage[c.Policy].add(c) })
	}
	return e, nil
}

// refusesPattern reports whether today's version refuses the key of an override, and notes that.
func (e *export) refusesPattern(policy string, o api.Override) bool {
	prefix, _ := api.CutPattern(o.Key)
	if !strings.Contains(prefix, "*") {
		return false
	}
	e.changes = append(e.changes, fmt.Sprintf(
		"policy %s: the override for %q is left out, because * is now only allowed at the end", policy, o.Key))
	return true
}
