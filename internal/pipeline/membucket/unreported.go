package membucket

import (
	"log/slog"
	"maps"
	"math"
	"slices"
)

// giveUpOn notes spent tokens that the table won't report any more. Before it stops, only usage is worth a warning:
// limits forget such tokens by themselves.
func (t *Table) giveUpOn(policy string, tokens int64, metered bool) {
	if tokens == 0 || !metered && !t.stopped.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unreported[policy] += min(tokens, math.MaxInt64-t.unreported[policy])
}

// WarnOfUnreported logs for each policy how many spent tokens the cluster has not confirmed. Call it after
// [Table.Close], once no request is open.
func (t *Table) WarnOfUnreported(log *slog.Logger) {
	t.mu.Lock()
	unreported := maps.Clone(t.unreported)
	t.mu.Unlock()
	for _, policy := range slices.Sorted(maps.Keys(unreported)) {
		log.Warn("rlstore: could not report tokens that were spent from memory, because the cluster was unavailable or "+
			"rejected the access token; they may be missing from usage", "policy", policy, "tokens", unreported[policy])
	}
}
