package servecmd

import (
	"io/fs"
	"os"
	"runtime/debug"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/timerslack"
	"github.com/rlstore/rlstore/internal/util/hostmemory"
)

// goMemoryPercent is the share of the available memory that Go aims to stay below. The rest is for what Go doesn't
// count: the program's code, socket buffers, and commands that an operator runs in the same container.
const goMemoryPercent = 80

// prepareProcess sets up this process for a server. Call it first, because it may restart the program.
func prepareProcess(a *cli.App) {
	timerslack.RestartWithMoreSlack()
	limitMemory(a, os.DirFS("/"))
}

// limitMemory makes Go collect garbage before the container's limit is reached. By itself, Go ignores that limit, and
// lets the heap grow to a multiple of what is in use.
func limitMemory(a *cli.App, root fs.FS) {
	if available := hostmemory.Limit(root); available > 0 && a.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(available * goMemoryPercent / 100)
	}
}
