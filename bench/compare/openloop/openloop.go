// Package openloop is a caller process of the distance measurement. All callers follow the same steps, including
// sdk/node/bench/distance.mjs and sdk/python/bench/distance.py:
//
//  1. The caller opens its connections with 32 takes at once, and prints a line.
//  2. It reads a line with a JSON array: the time of each take, in milliseconds from now.
//  3. It starts each take at its time, with a new key, and doesn't wait for earlier ones.
//  4. It prints a JSON array with the latency of each take in milliseconds, or -1 if the take failed or was denied.
//     Only the first error goes to stderr.
//
// A latency counts from the real start of the take, because the timers of Go, Node.js and asyncio can all be a
// millisecond late.
package openloop

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"
)

const (
	// Failed is the latency of a take that failed or was denied.
	Failed = -1

	firstTakes = 32
	timeout    = 10 * time.Second
)

// Take takes one token.
type Take func(ctx context.Context, key string) (allowed bool, err error)

// Run follows the steps.
func Run(in io.Reader, out io.Writer, take Take) error {
	play("first", make([]float64, firstTakes), take)
	fmt.Fprintln(out, "ready")
	var plan []float64
	if err := json.NewDecoder(in).Decode(&plan); err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(play("take", plan, take))
}

func play(prefix string, plan []float64, take Take) []float64 {
	latencies := make([]float64, len(plan))
	prefix = fmt.Sprintf("%s:%d:", prefix, os.Getpid())
	var all sync.WaitGroup
	start := time.Now()
	for i, at := range plan {
		time.Sleep(time.Duration(at*float64(time.Millisecond)) - time.Since(start))
		all.Go(func() { latencies[i] = measure(fmt.Sprint(prefix, i), take) })
	}
	all.Wait()
	return latencies
}

var firstFailure sync.Once

func measure(key string, take Take) float64 {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	began := time.Now()
	allowed, err := take(ctx, key)
	if err != nil || !allowed {
		firstFailure.Do(func() { log.Printf("a take was not allowed; error: %v", err) })
		return Failed
	}
	return float64(time.Since(began)) / float64(time.Millisecond)
}
