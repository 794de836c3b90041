package api

import "time"

// MaxDenials is the maximum number of records in a [DenialList].
const MaxDenials = 1000

// DenialQuery has the parameters of GET /v1/denials. Empty fields match everything.
type DenialQuery struct {
	Key, Policy  string
	Since, Until time.Time
	Limit        int // of records; 0 means 100
}

// DenialList answers GET /v1/denials.
type DenialList struct {
	Denials []Denial `json:"denials"` // newest first
	// Unrecorded is how many denials of that time were only counted, because there were too many. Some of them
	// may match the query.
	Unrecorded uint64 `json:"unrecorded"`
	// DeletedBefore is set if a node has deleted records that the query asks for.
	DeletedBefore time.Time `json:"deleted_before,omitzero"`
	Missing       []string  `json:"missing"` // nodes that did not respond, or keep no records
}

// Denial stands for denials of one key by one limit, each within a minute of the one before. The fields
// from Cost on describe the first of them.
type Denial struct {
	First     time.Time `json:"first"` // by the clock of the node that was asked
	Last      time.Time `json:"last"`
	Count     uint64    `json:"count"`
	Policy    string    `json:"policy"`
	Key       string    `json:"key"`
	LimitName string    `json:"limit_name"`
	Shadowed  bool      `json:"shadowed,omitempty"` // the takes were allowed, because enforcement was shadow

	Cost      int64  `json:"cost"`
	Limit     int64  `json:"limit"`
	Remaining int64  `json:"remaining"`
	Commit    Commit `json:"commit"`
}

// TrafficStep is the time between two points of [Traffic].
const TrafficStep = 5 * time.Second

// Traffic answers GET /v1/traffic.
type Traffic struct {
	End      time.Time                `json:"end"`    // of the last point
	Points   []Counts                 `json:"points"` // one per [TrafficStep] for up to an hour, oldest first
	Policies map[string]PolicyTraffic `json:"policies"`
	Missing  []string                 `json:"missing"` // nodes that did not respond
}

// PolicyTraffic has the takes of a policy during one minute.
type PolicyTraffic struct {
	Now     Counts `json:"now"`
	HourAgo Counts `json:"hour_ago"`
}

// Counts is a number of takes, and how many of them were denied or shadowed.
type Counts struct {
	Takes  uint64 `json:"takes"`
	Denied uint64 `json:"denied"`
}

// Add adds other to c.
func (c *Counts) Add(other Counts) { c.Takes, c.Denied = c.Takes+other.Takes, c.Denied+other.Denied }
