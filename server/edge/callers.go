package edge

import (
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/text/textfile"
	"github.com/rlstore/rlstore/internal/util/pipe"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/limiter/guard"
)

const (
	callerTokenFlag  = "--caller-token-file"
	reloadTokenEvery = 2 * time.Second
)

// newGuard returns a guard that admits CallerTokens, and follows changes of their file.
func (e *edge) newGuard() *guard.Guard {
	hashes := e.CallerTokens
	g := guard.ForTokens(hashes)
	if e.CallerTokenFile == "" || pipe.Is(e.CallerTokenFile) {
		return g
	}
	var wasBroken bool
	reload := func(context.Context) {
		next, err := access.ReadTokens(callerTokenFlag, e.CallerTokenFile, textfile.Decode)
		if err == nil && !slices.Equal(next, hashes) {
			hashes = next
			g.SetTokens(hashes)
			e.Logger.Info("loaded new caller tokens", "count", len(hashes))
		} else if err != nil && !wasBroken {
			e.Logger.Warn("the old caller tokens stay in use", "error", err)
		}
		wasBroken = err != nil
	}
	e.tasks.Go(func() { poll.Every(e.tasks.Context(), reloadTokenEvery, reload) })
	return g
}
