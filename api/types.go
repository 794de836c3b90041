package api

import (
	"time"
	"unicode/utf8"
)

// Maximum values in requests.
const (
	MaxKey       = 512        // bytes
	MaxCost      = 1<<53 - 1  // tokens, also for a rate and a burst; JSON numbers are exact up to here
	MaxRequestID = 64         // bytes
	MaxWait      = 86_400_000 // milliseconds; a day
	MaxNodeID    = 64         // bytes
	MaxBatch     = 10_000     // requests
	MaxBody      = 4 << 20    // bytes of an HTTP body
)

// MaxEntry is the size of a log entry in bytes, with the limits that its operations need.
// Larger entries gain nothing and delay the next one. Only a batch that must stay whole may
// exceed it: one that is atomic or belongs to a session.
const MaxEntry = 256 << 10

// Millis returns d in milliseconds, rounded up.
func Millis(d time.Duration) int64 {
	ms := int64(d / time.Millisecond)
	if d%time.Millisecond > 0 { // adding 999 µs first could overflow
		ms++
	}
	return ms
}

// The Check functions return an [InvalidRequest] problem if a value is invalid.

// CheckKey checks a key.
func CheckKey(key string) error {
	if len(key) == 0 || len(key) > MaxKey {
		return NewProblem(InvalidRequest, "key has %d bytes; it must have 1 to %d", len(key), MaxKey)
	}
	return checkText("key", key)
}

// CheckRequestID checks a request id, which can be empty.
func CheckRequestID(id string) error {
	if len(id) > MaxRequestID {
		return NewProblem(InvalidRequest, "request_id has %d bytes; the maximum is %d", len(id), MaxRequestID)
	}
	return checkText("request_id", id)
}

// CheckCost checks the cost of a take.
func CheckCost(cost int64) error {
	if cost < 1 || cost > MaxCost {
		return NewProblem(InvalidRequest, "cost is %d; it must be 1 to %d", cost, MaxCost)
	}
	return nil
}

// CheckMaxWait checks the longest wait of a take.
func CheckMaxWait(ms int64) error {
	if ms < 0 || ms > MaxWait {
		return NewProblem(InvalidRequest, "max_wait_ms is %d; it must be 0 to %d (one day)", ms, MaxWait)
	}
	return nil
}

// CheckNodeID checks a node id. Ids must work without quotes in file names, URLs, metric labels
// and logs.
func CheckNodeID(id string) error {
	if !plainName(id, MaxNodeID) {
		return NewProblem(InvalidRequest, "invalid node id %.80q; use 1 to %d of A-Z, a-z, 0-9, '.', '_' and '-'", id, MaxNodeID)
	}
	return nil
}

// plainName reports whether s has 1 to most characters, all of them A-Z, a-z, 0-9, '.', '_' or '-'.
func plainName(s string, most int) bool {
	ok := len(s) >= 1 && len(s) <= most
	for _, r := range s {
		ok = ok && (r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '_' || r == '-')
	}
	return ok
}

// checkText rejects invalid UTF-8 and control characters.
func checkText(what, s string) error {
	if printableASCII(s) {
		return nil
	}
	for i, r := range s {
		switch {
		case r < 0x20 || r >= 0x7f && r <= 0x9f:
			return NewProblem(InvalidRequest, "%s has the control character %U at byte %d; remove it", what, r, i)
		case r == utf8.RuneError:
			if _, n := utf8.DecodeRuneInString(s[i:]); n == 1 {
				return NewProblem(InvalidRequest, "%s is not valid UTF-8 at byte %d", what, i)
			}
		}
	}
	return nil
}

// printableASCII reports whether all bytes of s are 0x20 to 0x7e. It checks eight at a time: adding
// 1 or subtracting 0x20 sets the highest bit of a byte that is out of range. A carry or borrow can
// spoil the next byte, but only if a byte is out of range anyway.
func printableASCII(s string) bool {
	const ones, high = 0x0101010101010101, 0x8080808080808080
	for ; len(s) >= 8; s = s[8:] {
		if x := le64(s); (x|(x+ones)|(x-0x20*ones))&high != 0 {
			return false
		}
	}
	for i := range len(s) {
		if s[i] < 0x20 || s[i] > 0x7e {
			return false
		}
	}
	return true
}

// TakeRequest is the body of POST /v1/take, and one element of a batch.
type TakeRequest struct {
	Policy    string           `json:"policy,omitempty"`
	Limits    []Limit          `json:"limits,omitempty"` // instead of Policy
	Key       string           `json:"key"`
	Anonymous bool             `json:"anonymous,omitempty"` // the key has no identity, for example an address
	Cost      *int64           `json:"cost,omitempty"`      // nil means 1
	Costs     map[string]int64 `json:"costs,omitempty"`     // instead of Cost, for the limits with these names
	RequestID string           `json:"request_id,omitempty"`
	MaxWaitMS int64            `json:"max_wait_ms,omitempty"`
	Overdraw  bool             `json:"overdraw,omitempty"` // charge the take even if it is denied
}

// BatchRequest is the body of POST /v1/take/batch.
type BatchRequest struct {
	Atomic   bool          `json:"atomic,omitempty"`
	Requests []TakeRequest `json:"requests"`
}

// KeyRequest is the body of POST /v1/peek and POST /v1/reset.
type KeyRequest struct {
	Policy    string  `json:"policy,omitempty"`
	Limits    []Limit `json:"limits,omitempty"`
	Key       string  `json:"key"`
	Anonymous bool    `json:"anonymous,omitempty"` // the key has no identity, for example an address
}

// RefundRequest is the body of POST /v1/refund.
type RefundRequest struct {
	Policy    string           `json:"policy,omitempty"`
	Limits    []Limit          `json:"limits,omitempty"`
	Key       string           `json:"key"`
	Anonymous bool             `json:"anonymous,omitempty"` // the key has no identity, for example an address
	Cost      *int64           `json:"cost,omitempty"`      // nil means 1
	Costs     map[string]int64 `json:"costs,omitempty"`     // instead of Cost, for the limits with these names
	RequestID string           `json:"request_id,omitempty"`
}

// State is the state of a bucket. Limit, Remaining, RetryAfterMS and ResetAfterMS describe the
// limit that binds: after a denial, the one with the longest wait; otherwise, the one with the
// smallest part of its burst left.
type State struct {
	Policy       string `json:"policy"`
	Key          string `json:"key"`
	Limit        int64  `json:"limit"`          // the burst
	Remaining    int64  `json:"remaining"`      // whole tokens left, rounded down; never negative
	RetryAfterMS int64  `json:"retry_after_ms"` // when to retry a denied take, rounded up; 0 if it would be allowed now
	ResetAfterMS int64  `json:"reset_after_ms"` // time until the bucket is full, rounded up

	Mode           string       `json:"mode"`   // strict, leased or soft
	Source         string       `json:"source"` // what made the decision, such as [SourceStore]
	PolicyRevision uint64       `json:"policy_revision"`
	Limits         []LimitState `json:"limits,omitempty"` // all limits, if there are several; always in a peek
	Commit         Commit       `json:"commit"`
}

// LimitState is the state of one limit of a bucket.
type LimitState struct {
	Name         string `json:"name"`
	Limit        int64  `json:"limit"`
	Remaining    int64  `json:"remaining"`
	RetryAfterMS int64  `json:"retry_after_ms"`
	ResetAfterMS int64  `json:"reset_after_ms"`
	Unit         string `json:"unit,omitempty"`
}

// Commit identifies the log entry behind a decision. To check the decision, replay the log up to
// this entry.
type Commit struct {
	Shard  uint32 `json:"shard"`
	Index  uint64 `json:"index"`   // of the log entry
	Offset uint32 `json:"offset"`  // of the operation in the entry, from 0
	TimeNS uint64 `json:"time_ns"` // cluster time of the shard in nanoseconds
}

// Decision is the result of a take.
type Decision struct {
	Allowed bool `json:"allowed"`
	State
	WaitMS    int64 `json:"wait_ms"`   // wait this long before you proceed
	Shadowed  bool  `json:"shadowed"`  // allowed only because enforcement is shadow
	Duplicate bool  `json:"duplicate"` // this repeats the first decision for the same request id
}

// BatchResult is one result of a batch: a decision or an error.
type BatchResult struct {
	*Decision
	Error *Problem `json:"error,omitempty"`
}

// BatchResponse answers a [BatchRequest], in the same order.
type BatchResponse struct {
	Results []BatchResult `json:"results"`
}

// PeekResponse answers POST /v1/peek.
type PeekResponse struct {
	State
	AgeMS *int64 `json:"age_ms,omitempty"` // with ?consistency=stale: time since the node last heard from the leader
}

// RefundResponse answers POST /v1/refund with the state after the refund.
type RefundResponse struct {
	State
	Refunded  int64 `json:"refunded"` // tokens returned to the limit that binds; a bucket never exceeds its burst
	Duplicate bool  `json:"duplicate"`
}

// ResetResponse answers POST /v1/reset.
type ResetResponse struct {
	Reset bool `json:"reset"`
}

// ReservationRequest is the body of POST /v1/reservations.
type ReservationRequest struct {
	Policy    string           `json:"policy,omitempty"`
	Limits    []Limit          `json:"limits,omitempty"`
	Key       string           `json:"key"`
	Anonymous bool             `json:"anonymous,omitempty"` // the key has no identity, for example an address
	Cost      *int64           `json:"cost,omitempty"`      // estimate; nil means 1
	Costs     map[string]int64 `json:"costs,omitempty"`     // instead of Cost, for the limits with these names
	TTL       Duration         `json:"ttl,omitempty"`       // 1ms to 24h; 0 means 30s
	OnExpiry  string           `json:"on_expiry,omitempty"` // commit or cancel; "" means commit
	RequestID string           `json:"request_id,omitempty"`
}

// ReservationResponse answers a [ReservationRequest].
type ReservationResponse struct {
	Decision
	ReservationID string `json:"reservation_id,omitempty"` // "" if denied
}

// SettleRequest is the body of POST /v1/reservations/{id}/commit.
type SettleRequest struct {
	Cost  int64            `json:"cost"`            // actual cost, from 0
	Costs map[string]int64 `json:"costs,omitempty"` // instead of Cost, for the limits with these names
}

// SettleResponse answers the commit or cancellation of a reservation.
type SettleResponse struct {
	Committed int64  `json:"committed"` // final cost: the reserved amount, minus Refunded, plus Charged
	Refunded  int64  `json:"refunded"`
	Charged   int64  `json:"charged"`
	Duplicate bool   `json:"duplicate"` // the reservation had already been settled this way
	Commit    Commit `json:"commit"`
}

// PermitRequest is the body of POST /v1/permits.
type PermitRequest struct {
	Policy    string           `json:"policy,omitempty"`
	Limits    []Limit          `json:"limits,omitempty"`
	Key       string           `json:"key"`
	Anonymous bool             `json:"anonymous,omitempty"` // the key has no identity, for example an address
	Cost      *int64           `json:"cost,omitempty"`      // for the policy's other limits; nil means 1
	Costs     map[string]int64 `json:"costs,omitempty"`     // instead of Cost, for the limits with these names
	TTL       Duration         `json:"ttl,omitempty"`       // 1ms to 24h; 0 means 30s
	RequestID string           `json:"request_id,omitempty"`
}

// PermitResponse answers a [PermitRequest].
type PermitResponse struct {
	Decision
	PermitID string `json:"permit_id,omitempty"` // "" if denied
}

// RenewRequest is the body of a request that extends a permit or a reservation.
type RenewRequest struct {
	TTL Duration `json:"ttl,omitempty"` // from now; 0 means 30s
}

// RenewResponse answers a [RenewRequest].
type RenewResponse struct {
	Renewed bool   `json:"renewed"`
	TTLMS   int64  `json:"ttl_ms"`
	Commit  Commit `json:"commit"`
}

// ReleaseResponse answers POST /v1/permits/{id}/release.
type ReleaseResponse struct {
	Released  bool   `json:"released"`
	Duplicate bool   `json:"duplicate"` // the permit had already been released or had expired
	Commit    Commit `json:"commit"`
}

// PolicyList answers GET /v1/policies, sorted by name.
type PolicyList struct {
	Policies []Policy `json:"policies"`
	Revision uint64   `json:"revision"` // of the catalog
}

// Cluster answers GET /v1/cluster with what the responding node knows. A token with namespaces or the
// role take only gets what a client needs to find the leaders: the ids and HTTP addresses of the nodes,
// whether they are reachable, the leaders and the slot map. The other fields are empty.
type Cluster struct {
	ClusterID string        `json:"cluster_id"`
	NodeID    string        `json:"node_id"` // the responding node
	Nodes     []ClusterNode `json:"nodes"`
	// Waiting are nodes that can't join before an operator approves them. Each entry can be the body
	// of POST /v1/cluster/members.
	Waiting []MemberRequest `json:"waiting,omitempty"`
	Shards  []ShardStatus   `json:"shards"` // starts with the catalog, shard 0
	SlotMap SlotMap         `json:"slot_map"`

	Format Format `json:"format,omitzero"`

	// Enforcement is the cluster-wide enforcement.
	Enforcement string `json:"enforcement,omitempty"`

	// NoCluster says why the responding node is not in a cluster yet.
	NoCluster string `json:"no_cluster,omitempty"`

	// Removed is true if the cluster has removed the responding node. The rest may be out of date
	// then, so ask another node.
	Removed bool `json:"removed,omitempty"`
}

// Format is the version of a cluster's log entries, snapshots and messages between nodes.
type Format struct {
	Active uint8 `json:"active"` // the one that nodes write
	Newest uint8 `json:"newest"` // the newest that all nodes know; Active while a node is unreachable
}

// ClusterNode is one node, as the responding node sees it.
type ClusterNode struct {
	ID        string `json:"id"`
	HTTP      string `json:"http"` // base URL
	Raft      string `json:"raft"` // host:port
	Reachable bool   `json:"reachable"`
	Draining  bool   `json:"draining"`
	Version   string `json:"version"`
	// Warnings say what an operator must do soon, for example renew a certificate.
	Warnings []string `json:"warnings,omitempty"`
	// Problem says what is wrong with the node, and what to do, if the reason is a certificate or a full disk.
	Problem string `json:"problem,omitempty"`
	Machine
}

// Machine says how much disk space and time a node has left. Its fields are empty if that is unknown.
type Machine struct {
	DiskFree          uint64    `json:"disk_free_bytes,omitempty"`
	DiskSize          uint64    `json:"disk_size_bytes,omitempty"`
	CertificateExpiry time.Time `json:"certificate_expires_at,omitzero"`
}

// ShardStatus is the state of one shard.
type ShardStatus struct {
	ID      uint32         `json:"id"`
	Leader  *string        `json:"leader"` // node id, or null if there is no leader
	Term    uint64         `json:"term"`
	Members []MemberStatus `json:"members"`
}

// MemberStatus is the state of one replica of a shard.
type MemberStatus struct {
	ID           string `json:"id"` // node id
	Voter        bool   `json:"voter"`
	CommitIndex  uint64 `json:"commit_index"`
	AppliedIndex uint64 `json:"applied_index"`
	Lag          uint64 `json:"lag"` // committed entries that it has not applied yet
	// Repairing is true if the replica's files were damaged. It can't vote until the leader has
	// sent it a new copy.
	Repairing bool `json:"repairing,omitempty"`
}

// MemberRequest is the body of POST /v1/cluster/members. It describes the node to add. If the node is
// in [Cluster.Waiting], the id is enough.
type MemberRequest struct {
	ID   string `json:"id"`
	Raft string `json:"raft,omitempty"` // host:port
	HTTP string `json:"http,omitempty"` // base URL
}

// TransferRequest is the optional body of POST /v1/cluster/shards/{id}/transfer.
type TransferRequest struct {
	To string `json:"to,omitempty"` // node id; "" picks the least loaded voter
}

// TransferResponse answers a [TransferRequest] as soon as the new leader serves.
type TransferResponse struct {
	Shard  uint32 `json:"shard"`
	Leader string `json:"leader"`
}

// Version answers GET /v1/version.
type Version struct {
	Version   string `json:"version"`
	GoVersion string `json:"go_version"`
	Revision  string `json:"revision,omitempty"` // Git commit
}
