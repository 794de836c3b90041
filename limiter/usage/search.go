package usage

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
)

// Search passes to visit the keys that contain a text and have usage in one or more policies, in one pass.
// A key may come several times, and is only valid during that call. If tag isn't "", keys without it may be missing.
//
// If it fails for several policies, it may still work for each alone while a shard is down.
func (r *Reporter) Search(ctx context.Context, policies []string, text, tag string,
	visit func(key, policy string)) error {
	catalog := r.node.CatalogView()
	var sets []*policy.Set
	var collecting sync.WaitGroup // at once, because each may wait for a node that hangs
	for _, name := range policies {
		set := catalog.OwnLimitSet(name)
		collecting.Go(func() { r.collectSpent(ctx, spentUnder(catalog, set), "", tag) })
		sets = append(sets, set)
	}
	collecting.Wait()
	scan, err := r.node.ScanUsage(ctx, policies[0], tag)
	if err != nil {
		return err
	}
	if len(sets) > 1 && scan.Incomplete != nil {
		return errors.New("a shard is unavailable, and may have the keys of a policy with a pool")
	}
	return scan.Read(ctx, fsm.UsageQuery{Set: sets[0], Others: sets[1:], Search: text}, func(rows []fsm.Usage) error {
		for _, u := range rows {
			if u.Key != "" && fsm.ContainsFold(u.Key, text) {
				visit(u.Key, cmp.Or(u.OtherPolicy, policies[0]))
			}
		}
		return nil
	})
}
