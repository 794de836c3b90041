package health

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// adviseOnOverloads says why shards are overloaded, and what helps. Commands have a line of their own.
func adviseOnOverloads(c *api.Cluster) (list []string) {
	overloads := map[uint32]api.Overload{} // an old and a new leader may both report a shard
	for _, n := range c.Nodes {
		for _, o := range n.Overloads {
			overloads[o.Shard] = o
		}
	}
	var evenlyLoaded []string
	for _, shard := range slices.Sorted(maps.Keys(overloads)) {
		if o := overloads[shard]; o.Key != "" {
			list = append(list, adviseOnHotKey(c, o))
		} else if SlotCount(c, shard) > 1 {
			evenlyLoaded = append(evenlyLoaded, describe.ShardName(shard))
		}
	}
	if evenlyLoaded == nil {
		return list
	}
	advice := "The cluster can't have more shards, so add nodes or use larger ones; see docs/grow.md."
	if shards := shardCount(c); shards < api.MaxShards {
		advice = fmt.Sprintf("If the nodes' CPUs are all busy, add nodes first; see docs/grow.md. Then spread the keys:\n"+
			"  rlstore cluster split --to %d", min(2*shards, api.MaxShards))
	}
	return append(list, fmt.Sprintf("%s %s overloaded, and no single key causes it. %s",
		describe.And(evenlyLoaded), describe.Plural(len(evenlyLoaded), "is", "are"), advice))
}

func shardCount(c *api.Cluster) int { return len(c.Shards) - 1 + c.PendingSplits }

func adviseOnHotKey(c *api.Cluster, o api.Overload) string {
	cause, flags := "key "+strconv.Quote(o.Key), "--key "+safetext.ShellWord(o.Key)
	otherwise := fmt.Sprintf(`If policy %s allows it, set 'mode: leased'; see docs/modes.md.`, o.Policy)
	if o.Pool {
		cause, flags = "the pool of policy "+o.Policy, flags+" --policy "+o.Policy
		otherwise = "Divide its keys among several policies, or send them in batches."
	} else if tag := api.Tag(o.Key); tag != o.Key {
		cause = "the tag " + strconv.Quote(tag)
	}
	text := fmt.Sprintf("shard %d is overloaded, and %s causes about %d%% of its load. ", o.Shard, cause, o.Percent)
	switch {
	case SlotCount(c, o.Shard) == 1:
		return text + "It already has a shard of its own. " + otherwise
	case shardCount(c) >= api.MaxShards:
		return text + "The cluster can't have more shards. " + otherwise
	}
	return text + "Give it a shard of its own:\n  rlstore cluster split " + flags
}
