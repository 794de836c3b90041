package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
	"github.com/rlstore/rlstore/internal/wire"
)

// attackFor is the longest time that an attacker runs.
const attackFor = time.Minute

// attack is what one greedy caller sends, as fast as it can.
type attack struct {
	name        string
	connections int
	media       string
	body        func() io.Reader // of the next request
}

var attacks = []attack{
	{"new sessions", 16, api.MediaBatch, func() io.Reader {
		return takesOf(1, func(b *wire.Batch, op *wire.Op) { b.Session = wire.Session{ID: random(), Seq: 1} })
	}},
	{"responses kept for retries", 4, api.MediaBatch, func() io.Reader {
		return takesOf(api.MaxBatch, func(b *wire.Batch, op *wire.Op) {
			b.Session = wire.Session{ID: random(), Seq: 1}
		})
	}},
	{"reservations for a day", 4, api.MediaBatch, func() io.Reader {
		return takesOf(api.MaxBatch, func(_ *wire.Batch, op *wire.Op) {
			op.Kind, op.Hold = wire.Reserve, &wire.HoldArgs{ID: wire.RandomHoldID(op.Key), TTLMS: api.MaxTTL}
		})
	}},
	{"new request ids", 4, api.MediaBatch, func() io.Reader {
		return takesOf(api.MaxBatch, func(_ *wire.Batch, op *wire.Op) { op.RequestID = rand.Text() })
	}},
	{"requests without a body", 4200, api.MediaJSON, func() io.Reader { r, _ := io.Pipe(); return r }},
	{"JSON bodies of 4 MiB", 16, api.MediaJSON, func() io.Reader {
		return strings.NewReader(`{"requests":[` + strings.Repeat(`{},`, api.MaxBody/3-10) + `{}]}`)
	}},
	{"new keys", 4, api.MediaBatch, func() io.Reader {
		return takesOf(api.MaxBatch, func(_ *wire.Batch, op *wire.Op) { op.Key = rand.Text() })
	}},
	{"busy connections", 1000, api.MediaJSON, func() io.Reader {
		return strings.NewReader(`{"requests":[{"policy":"` + hotPolicy + `","key":"` + rand.Text()[:2] + `"}]}`)
	}},
}

func random() (id [16]byte) {
	_, _ = rand.Read(id[:]) // never fails
	return id
}

// takesOf returns a batch of n takes after change.
func takesOf(n int, change func(*wire.Batch, *wire.Op)) io.Reader {
	b := new(wire.Batch)
	key := rand.Text()[:2]
	for range n {
		op := wire.Op{Kind: wire.Take, PolicyIndex: b.AddPolicy(hotPolicy), Key: key, Cost: 1}
		change(b, &op)
		b.Add(op)
	}
	return bytes.NewReader(wire.AppendBatch(nil, b))
}

// from returns an HTTP client with an address of its own.
func from(ip string) *http.Client {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
	return &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, MaxIdleConnsPerHost: 10_000}}
}

// run attacks nodes until the process ends.
func (a attack) run(urls []string) {
	// Linux can group processes by session. Then nice only counts within a group, and this is the group's.
	_ = os.WriteFile("/proc/self/autogroup", []byte("19"), 0)
	time.AfterFunc(attackFor, func() { os.Exit(0) }) // even if nobody ends it
	h := from("127.0.0.3")
	var connections sync.WaitGroup
	for i := range a.connections {
		connections.Go(func() {
			for {
				req, err := http.NewRequest(http.MethodPost, urls[i%len(urls)]+"/v1/take/batch", a.body())
				if err != nil {
					log.Fatal(err)
				}
				req.Header.Set("Content-Type", a.media)
				if res, err := h.Do(req); err == nil {
					_, _ = io.Copy(io.Discard, res.Body)
					res.Body.Close()
				}
			}
		})
	}
	connections.Wait()
}

// measureGreedy prints a table of how much each attack slows another caller down.
func (r *run) measureGreedy(ctx context.Context, out io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "| one caller sends | p50 in ms before | during | p99 in ms before | during | errors |")
	fmt.Fprintln(out, "| --- | --- | --- | --- | --- | --- |")
	for _, a := range attacks {
		if r.greedy != "all" && r.greedy != a.name {
			continue
		}
		urls, err := r.cluster(ctx)
		if err != nil {
			return err
		}
		before, err := r.victim(ctx, urls)
		if err != nil {
			return err
		}
		attacker := exec.CommandContext(ctx, "nice", append([]string{"-n", "19", self, "-attack", a.name}, urls...)...)
		attacker.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		attack, err := process.Start(attacker, os.DevNull)
		if err != nil {
			return err
		}
		during, err := r.victim(ctx, urls)
		attack.Kill()
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "| %s | %.2f | %.2f | %.2f | %.2f | %d |\n", a.name,
			before.Latency.P50, during.Latency.P50, before.Latency.P99, during.Latency.P99, before.Errors+during.Errors)
		r.stop()
	}
	return nil
}

// victim measures a caller that sends 500 takes a second. The result's p99 is the median of those of each
// second, because this machine's own hiccups would decide a single one.
func (r *run) victim(ctx context.Context, urls []string) (*loadgen.Result, error) {
	c, err := client.New(urls, client.WithHTTPClient(from("127.0.0.2")))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	// Buckets don't refill, so the nodes keep them.
	daily := []api.Limit{{Rate: 1, Per: api.Duration(24 * time.Hour), Burst: 2_000_000_000}}
	if _, err := c.PutPolicy(ctx, api.Policy{Name: hotPolicy, Limits: daily}); err != nil {
		return nil, err
	}
	l := r.load(16, 1)
	l.Policy = hotPolicy
	l.Rate, l.Warmup, l.Duration = 500, 2*time.Second, max(l.Duration, 2*time.Second)
	var p99 []time.Duration // of each second
	res, err := loadgen.Run(ctx, c, l, func(p loadgen.Progress) { p99 = append(p99, p.P99) })
	if err != nil {
		return nil, err
	}
	slices.Sort(p99)
	res.Latency.P99 = float64(p99[len(p99)/2].Microseconds()) / 1000
	return res, nil
}
