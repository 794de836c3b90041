package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"
)

func (r *run) machine(ctx context.Context) string {
	return fmt.Sprintf("%s, %d processors (%s), Linux %s, steal time %.0f %%",
		time.Now().UTC().Format(time.DateOnly), runtime.NumCPU(), processor(), version(ctx, "uname", "-r"), 100*r.steal)
}

// version returns the first line that a program prints.
func version(ctx context.Context, name string, args ...string) string {
	out, _ := exec.CommandContext(ctx, name, args...).CombinedOutput()
	first, _, _ := strings.Cut(string(out), "\n")
	return strings.TrimSpace(first)
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// processor returns the name of the CPU model.
func processor() string {
	text, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH
}

// startSteal starts to measure the share of CPU time that the host of a virtual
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
