package servecmd

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"runtime/metrics"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/timerslack"
	"github.com/rlstore/rlstore/internal/util/hostmemory"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// goMemoryPercent is the share of the available memory that Go aims to stay below. The rest is for what Go doesn't
// count: the program's code, socket buffers, and commands that an operator runs in the same container.
const goMemoryPercent = 80

// prepareProcess sets up this process for a server. Call it first, because it may restart the program.
func prepareProcess(a *cli.App) {
	timerslack.RestartWithMoreSlack()
	signal.Ignore(syscall.SIGPIPE) // or the process would end with the reader of its log
	limitMemory(a, os.DirFS("/"))
}

// hangups catches SIGHUP until the process ends, or one could cut its shutdown short.
func hangups() <-chan os.Signal {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	return signals
}

func onEach(ctx context.Context, signals <-chan os.Signal, handle func()) {
	for {
		select {
		case <-signals:
			handle()
		case <-ctx.Done():
			return
		}
	}
}

// noteAddress tells the container's health check where this process listens. That check sees no flags.
func noteAddress(a *cli.App, addr string, log *slog.Logger) {
	if path := a.Getenv(cli.AddressFileVariable); path != "" {
		if err := os.WriteFile(path, []byte(addr), 0o644); err != nil {
			log.Warn("'rlstore node health --own' will check --endpoints instead of this process", "error", err)
		}
	}
}

// limitMemory makes Go collect garbage before the container's limit is reached. By itself, Go ignores that limit, and
// lets the heap grow to a multiple of what is in use.
func limitMemory(a *cli.App, root fs.FS) {
	if available := hostmemory.Limit(root); available > 0 && a.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(available * goMemoryPercent / 100)
	}
}

// The highest GOGC of each kind of process. A client's heap is usually tiny.
const (
	nodeGCPercent   = 400
	clientGCPercent = 800
)

// paceCollector lets a process with a small heap collect garbage less often, until ctx ends. By default, it would do so
// many times a second, which costs single takes a tenth of their speed. A fixed GOGC would multiply a large heap.
func paceCollector(ctx context.Context, a *cli.App, maxPercent int) {
	if a.Getenv("GOGC") != "" {
		return
	}
	// Go applies the percentage to the goroutines' stacks too, and each open stream has several.
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	current := 0
	poll.Every(ctx, time.Second, func(context.Context) {
		metrics.Read(live)
		percent := gcPercent(live[0].Value.Uint64()+live[1].Value.Uint64(), maxPercent)
		if percent != current { // a change stops the world
			current = percent
			debug.SetGCPercent(percent)
		}
	})
}

// gcPercent allows up to 64 MiB of garbage, and never less than Go's default.
func gcPercent(liveBytes uint64, maxPercent int) int {
	const garbageBytes = 64 << 20
	return min(100*int(max(garbageBytes/max(liveBytes, 1<<20), 1)), maxPercent)
}
