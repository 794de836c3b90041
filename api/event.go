package api

// The kinds of events.
const (
	EventLeader      = "leader"      // a shard has a new leader, or none
	EventPolicy      = "policy"      // a policy or its overrides changed
	EventEnforcement = "enforcement" // cluster-wide enforcement changed
	EventDrain       = "drain"       // a node started or stopped draining
	EventMember      = "member"      // a node joined or was removed
	EventRepair      = "repair"      // auto-repair is replacing a node, or moving its replicas
	EventWarning     = "warning"     // a key has reached the warn_at of a limit

	EventGap  = "gap"  // events before this one may be missing
	EventSlow = "slow" // the stream ends because the reader was too slow
)

// Values of [Event.Change], in addition to those of [PolicyRevision.Change].
const (
	PolicyDeleted = "deleted"
	MemberJoined  = "joined"
	MemberRemoved = "removed"
	DrainBegun    = "begun"
	DrainEnded    = "ended"
)

// Event is one event in the stream of GET /v1/events, as the responding node saw it.
type Event struct {
	Type string `json:"type"`
	At   string `json:"at,omitempty"` // RFC 3339, by the responding node's clock

	// Each remaining field is set only for the event types named in its comment.
	Shard  *uint32 `json:"shard,omitempty"`  // leader
	Node   string  `json:"node,omitempty"`   // leader (empty if there is none), drain, member, repair
	Term   uint64  `json:"term,omitempty"`   // leader
	Policy string  `json:"policy,omitempty"` // policy, warning

	// Change is "deleted" or a value of [PolicyRevision.Change] for a policy, "joined" or "removed"
	// for a member, "begun" or "ended" for drain, "replace" or "move" for a repair, and the new value for enforcement.
	Change string `json:"change,omitempty"`

	Override string `json:"override,omitempty"` // policy: key or pattern of the changed override
	Network  string `json:"network,omitempty"`  // policy: instead of Override, its network
	Revision uint64 `json:"revision,omitempty"` // policy, enforcement, repair

	// For a warning. Key is empty if the limit belongs to a pool.
	Key       string `json:"key,omitempty"`
	LimitName string `json:"limit_name,omitempty"`
	Threshold string `json:"threshold,omitempty"` // such as "80%"
	Used      int64  `json:"used,omitempty"`
	Limit     int64  `json:"limit,omitempty"`
	Unit      string `json:"unit,omitempty"`
}
