package api

// MaxShards is how many shards a cluster can get by splitting.
const MaxShards = 64

// SplitRequest is the body of POST /v1/cluster/split. It has either To or Key.
type SplitRequest struct {
	To     int    `json:"to,omitempty"`     // halve the largest shards until there are this many
	Key    string `json:"key,omitempty"`    // give this key's slot a shard of its own
	Policy string `json:"policy,omitempty"` // the key's policy, which decides the slot if it has a pool
}
