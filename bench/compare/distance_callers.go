package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/rlstore/rlstore/bench/compare/openloop"
)

const (
	distanceRate    = 600 // takes a second, of all callers together
	distanceCallers = 2
)

// callerProcess follows the steps of package openloop.
type callerProcess struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

type callerProcesses []callerProcess

// startCallers returns when all callers have opened their connections. Kill them even if it fails.
func startCallers(ctx context.Context, command []string) (all callerProcesses, _ error) {
	for range distanceCallers {
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		cmd.Stderr = os.Stderr
		in, err := cmd.StdinPipe()
		if err != nil {
			return all, err
		}
		out, err := cmd.StdoutPipe()
		if err != nil {
			return all, err
		}
		if err := cmd.Start(); err != nil {
			return all, err
		}
		all = append(all, callerProcess{cmd, in, bufio.NewReader(out)})
	}
	for _, c := range all {
		if _, err := c.out.ReadString('\n'); err != nil {
			return all, fmt.Errorf("%s has ended before it was ready: %w", c.cmd, err)
		}
	}
	return all, nil
}

func (all callerProcesses) kill() {
	for _, c := range all {
		_ = c.cmd.Process.Kill()
		_ = c.cmd.Wait()
	}
}

// play returns the sorted latencies after the warm-up, in milliseconds, and the number of all takes that failed.
// With the same seed, takes arrive at the same times.
func (all callerProcesses) play(seed uint64, warmUp, duration time.Duration) (latencies []float64, failed int, _ error) {
	plans := make([][]float64, len(all))
	for i, c := range all {
		plans[i] = arrivals(rand.New(rand.NewPCG(seed, uint64(i))), warmUp+duration)
		if err := json.NewEncoder(c.in).Encode(plans[i]); err != nil {
			return nil, 0, fmt.Errorf("%s: %w", c.cmd, err)
		}
	}
	for i, c := range all {
		var results []float64
		if err := json.NewDecoder(c.out).Decode(&results); err != nil {
			return nil, 0, fmt.Errorf("%s: %w", c.cmd, err)
		}
		for take, latency := range results {
			if latency == openloop.Failed {
				failed++
			} else if plans[i][take] >= ms(warmUp) {
				latencies = append(latencies, latency)
			}
		}
	}
	slices.Sort(latencies)
	return latencies, failed, nil
}

// arrivals returns the times of one caller's takes in milliseconds. They are a Poisson process.
func arrivals(random *rand.Rand, length time.Duration) (times []float64) {
	const meanGap = 1000.0 * distanceCallers / distanceRate
	for at := 0.0; at < ms(length); at += random.ExpFloat64() * meanGap {
		times = append(times, at)
	}
	return times
}
