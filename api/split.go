package api

// MaxShards is how many shards a cluster can get by splitting.
const MaxShards = 64

// SplitRequest is the body of POST /v1/cluster/split. It has either To or Key.
type SplitRequest struct {
	To     int    `json:"to,omitempty"`      // halve the largest shards until there are this many
	Key    string `json:"key,omitempty"`     // give this key's slot a shard of its own
	Policy string `json:"policy,omitempty"`  // the key's policy, which decides the slot if it has a pool
	DryRun bool   `json:"dry_run,omitempty"` // only say what the split would do
	Force  bool   `json:"-"`                 // split even if keys would no longer fit; sent as ?force=true
}

// Check returns an [InvalidRequest] problem if a field is invalid, or the fields don't go together.
func (r *SplitRequest) Check() error {
	switch {
	case (r.To == 0) == (r.Key == ""):
		return NewProblem(InvalidRequest, "a split needs either 'to', which is 1 to %d shards, or 'key'", MaxShards)
	case r.Key != "":
		return CheckKey(r.Key)
	case r.Policy != "":
		return NewProblem(InvalidRequest, "'policy' only works together with 'key'")
	case r.To < 1 || r.To > MaxShards:
		return NewProblem(InvalidRequest, "'to' is %d; a cluster can have 1 to %d shards", r.To, MaxShards)
	}
	return nil
}

// SplitResponse is the response to a [SplitRequest]. If PendingSplits is above 0, the node has stopped waiting, and
// the cluster finishes the splits in the background.
type SplitResponse struct {
	Cluster
	NewShards int      `json:"new_shards"`          // shards that the request adds; 0 if it is repeated
	KeyShard  uint32   `json:"key_shard,omitempty"` // where the key lives after the split
	Warnings  []string `json:"warnings,omitempty"`  // what the split may break
}

// Load holds a node's load observations, which help you decide whether to split a shard.
type Load struct {
	// Overloads lists the shards that were overloaded in the last seconds while the node led them.
	Overloads []Overload `json:"overloads,omitempty"`
	// CrossSlotBatches is true if the node has accepted an atomic batch with keys of several slots in the last 24 hours.
	// A split may separate such keys. A restart clears it.
	CrossSlotBatches bool `json:"cross_slot_batches,omitempty"`
}

// Overload describes a shard with a persistent backlog of operations.
type Overload struct {
	Shard uint32 `json:"shard"`
	// The other fields are only set if one slot gets at least half of the operations. Key is its busiest key.
	Key     string `json:"key,omitempty"`
	Policy  string `json:"policy,omitempty"`
	Pool    bool   `json:"pool,omitempty"`    // the policy has a pool, so all its keys are in the slot
	Percent int    `json:"percent,omitempty"` // the slot's share of the operations, from a sample
}
