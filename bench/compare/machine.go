package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// conditions describes the machine and the versions.
func (r *run) conditions(ctx context.Context) string {
	disk := "the disk was not measured"
	if r.figures["9 syncs"] != nil {
		disk = fmt.Sprintf("fdatasync of 4 KiB: p50 %.2f ms; with 9 files in parallel, %s a second",
			r.figures.median("1 syncs p50"), amount(r.figures.median("9 syncs")))
	}
	return strings.Join([]string{
		r.machine(ctx),
		disk,
		fmt.Sprintf("%d keys, %s per measurement", r.keys, r.duration),
		runtime.Version(), version(ctx, r.rlstore, "version"),
		version(ctx, redisServer(), "--version"), version(ctx, "wrk", "-v"),
	}, "\n")
}

func (r *run) machine(ctx context.Context) string {
	return fmt.Sprintf("%s, %d processors (%s), Linux %s, steal time %.0f %%",
		time.Now().UTC().Format(time.DateOnly), runtime.NumCPU(), processor(), version(ctx, "uname", "-r"), 100*r.steal)
}

// version returns the first line that a program prints.
func version(ctx context.Context, name string, args ...string) string {
	out, _ := exec.CommandContext(ctx, name, args...).CombinedOutput() // wrk -v ends with 1
	first, _, _ := strings.Cut(string(out), "\n")
	return strings.TrimSpace(first)
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// processor returns the name of the processor's model.
func processor() string {
	text, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH
}

// startSteal starts to measure the share of processor time that the host of a virtual
// machine uses for others.
func startSteal() (share func() float64) {
	read := func() (steal, all float64) {
		f, err := os.Open("/proc/stat")
		if err != nil {
			return 0, 1
		}
		defer f.Close()
		var n [8]float64 // user, nice, system, idle, iowait, irq, softirq, steal
		var cpu string
		_, _ = fmt.Fscan(bufio.NewReader(f), &cpu, &n[0], &n[1], &n[2], &n[3], &n[4], &n[5], &n[6], &n[7])
		for _, v := range n {
			all += v
		}
		return n[7], all
	}
	s0, a0 := read()
	return func() float64 {
		s, a := read()
		return (s - s0) / max(a-a0, 1)
	}
}

// disk measures syncs of one file, of the two that a commit needs, and of the nine logs of three nodes.
func (r *run) disk(context.Context) error {
	return errors.Join(r.measureSyncs(1, time.Second), r.measureSyncs(2, time.Second), r.measureSyncs(9, time.Second))
}

// measureSyncs appends to n files and syncs them in parallel, again and again for some time.
func (r *run) measureSyncs(n int, length time.Duration) error {
	var files []*os.File
	for range n {
		f, err := os.CreateTemp(r.lab.dir, "sync")
		if err != nil {
			return err
		}
		defer f.Close()
		files = append(files, f)
	}
	var times []time.Duration
	page := make([]byte, 4096)
	for end := time.Now().Add(length); time.Now().Before(end); {
		start := time.Now()
		var round errgroup.Group
		for _, f := range files {
			round.Go(func() error {
				_, err := f.Write(page)
				return errors.Join(err, syncData(f))
			})
		}
		if err := round.Wait(); err != nil {
			return err
		}
		times = append(times, time.Since(start))
	}
	slices.Sort(times)
	r.figures.add(fmt.Sprint(n, " syncs"), float64(n*len(times))/length.Seconds())
	r.figures.add(fmt.Sprint(n, " syncs p50"), ms(times[len(times)/2]))
	return nil
}

var engineP50 = regexp.MustCompile(`(?m)^BenchmarkEngine\S*\s.*?([0-9.]+) p50-µs`)

// engine runs BenchmarkEngine of package bench.
func (r *run) engine(ctx context.Context) error {
	program := filepath.Join(r.lab.dir, "engine.test") // go links it only in the first round
	if _, err := output(ctx, "go", "test", "-c", "-o", program, "./bench"); err != nil {
		return err
	}
	dir, err := r.newDir("engine")
	if err != nil {
		return err
	}
	out, err := output(ctx, "env", "TMPDIR="+dir, program,
		"-test.run", "^$", "-test.bench", "^BenchmarkEngine$", "-test.benchtime", r.duration.String())
	if err != nil {
		return err
	}
	m := engineP50.FindStringSubmatch(out)
	if m == nil {
		return fmt.Errorf("no p50 in %s", out)
	}
	p50, err := strconv.ParseFloat(m[1], 64)
	r.figures.add("engine p50", p50/1000)
	return err
}
