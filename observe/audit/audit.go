// Package audit writes the audit log, which records who changed what in a cluster.
package audit

import (
	"cmp"
	"encoding/json"
	"io"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/settings"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// Change describes what a request changes.
type Change struct {
	Policy      string  `json:"policy,omitempty"`
	Key         string  `json:"key,omitempty"`       // that is reset, unblocked, credited or split off
	Rows        int     `json:"rows,omitempty"`      // of an import
	Override    string  `json:"override,omitempty"`  // key or pattern
	Network     string  `json:"network,omitempty"`   // of an override
	Plan        string  `json:"plan,omitempty"`      // that an override assigns
	StartsOn    int64   `json:"starts_on,omitempty"` // likewise
	Put         int     `json:"put,omitempty"`       // number of overrides in a bulk edit
	Delete      int     `json:"delete,omitempty"`    // likewise
	Purge       bool    `json:"purge,omitempty"`     // a deletion includes the buckets, usage and credits
	Reason      string  `json:"reason,omitempty"`    // as given by the caller
	Token       string  `json:"token,omitempty"`     // name
	Member      string  `json:"member,omitempty"`    // node id
	Shard       *uint64 `json:"shard,omitempty"`     // whose leadership is transferred
	Enforcement string  `json:"enforcement,omitempty"`
	Auth        string  `json:"auth,omitempty"` // enabled or disabled

	OverrideAction string       `json:"override_action,omitempty"` // that is set or removed
	Kind           string       `json:"kind,omitempty"`            // of the layer that a removal names
	Limits         []api.Limit  `json:"limits,omitempty"`          // that an override changes
	TTL            api.Duration `json:"ttl,omitempty"`             // of an override
	Until          string       `json:"until,omitempty"`           // likewise
	Then           string       `json:"then,omitempty"`            // the plan that follows it
	Bans           int          `json:"bans,omitempty"`            // how many of Put are bans
	Lifts          int          `json:"lifts,omitempty"`           // and of Delete

	KeepUsage bool   `json:"keep_usage,omitempty"` // of a reset
	Snapshot  string `json:"snapshot,omitempty"`   // restored or saved, maybe "with tokens"
	Backup    string `json:"backup,omitempty"`     // the name of the one that is restored
	Upgrade   string `json:"upgrade,omitempty"`    // finalized

	Shards int    `json:"shards,omitempty"` // the goal of a split
	Work   string `json:"work,omitempty"`   // that is canceled: split, restore or removal

	// The settings of the cluster; see [OfSettings].
	BucketMemory      string `json:"bucket_memory,omitempty"`
	ReplicationFactor string `json:"replication_factor,omitempty"`
	WebhookURL        string `json:"webhook_url,omitempty"` // redacted
	AutoRepair        string `json:"auto_repair,omitempty"`

	Grant     string     `json:"grant,omitempty"`  // its id
	Amount    int64      `json:"amount,omitempty"` // that is added or voided
	ExpiresAt *time.Time `json:"expires_at,omitempty"`
	Duplicate bool       `json:"duplicate,omitempty"` // it was added or voided before

	RevokedTokens []string `json:"revoked_tokens,omitempty"` // names of those that a restore has removed
}

// Log writes one JSON line per administrative change.
type Log struct {
	w      io.Writer // gets each line in a single write; nil if the log is disabled
	logger *slog.Logger
	errors prometheus.Counter
}

// NewLog returns a log that writes to w, which must be safe for concurrent use. If w is nil, it
// writes nothing.
func NewLog(w io.Writer, r prometheus.Registerer, logger *slog.Logger) *Log {
	return &Log{w, logger, promauto.With(r).NewCounter(prometheus.CounterOpts{
		Name: "rlstore_audit_errors_total",
		Help: "Changes that are missing from the audit log because writing to it failed. It should be 0.",
	})}
}

// Line is one line of the log. Only requests have By and Address, and only those over HTTP have RequestID.
type Line struct {
	Time    string `json:"time"`              // RFC 3339, when the change ended
	By      string `json:"by,omitempty"`      // name of the token; empty if there was none
	Address string `json:"address,omitempty"` // IP address
	Action  string `json:"action"`            // name of the route, reset, member-joined, member-removed, repair-replace or repair-move
	Change
	Result    string `json:"result"` // done, not_applied or unknown
	Error     string `json:"error,omitempty"`
	RequestID string `json:"request_id,omitempty"`
	TraceID   string `json:"trace_id,omitempty"`
}

// SetResult fills in Result and Error. err is nil if the change is done.
func (line *Line) SetResult(err error) {
	line.Result, line.Error = "done", ""
	if err != nil {
		p := api.AsProblem(err)
		line.Result, line.Error = string(p.Outcome), cmp.Or(p.Detail, p.Title)
	}
}

// Write appends a line. If that fails, it logs and counts the error.
func (l *Log) Write(line Line) {
	if l.w == nil {
		return
	}
	enc := json.NewEncoder(safetext.Writer{To: l.w})
	enc.SetEscapeHTML(false)
	if err := enc.Encode(line); err != nil {
		l.errors.Inc()
		l.logger.Error("could not write to the audit log, so this change is missing from it", "error", err,
			"by", line.By, "action", line.Action, "request_id", line.RequestID)
	}
}

// Event writes a line if e says that a node has joined, was removed or is being repaired. That can happen without a
// request: nodes with a certificate join by themselves.
func (l *Log) Event(e api.Event) {
	if e.Type == api.EventMember || e.Type == api.EventRepair {
		l.Write(Line{Time: e.At, Action: e.Type + "-" + e.Change, Change: Change{Member: e.Node}, Result: "done"})
	}
}

// OfSettings describes a change of the cluster's settings. Its fields have the same names as in the request.
func OfSettings(change api.Settings) (c Change) {
	text, _ := json.Marshal(settings.Change(settings.Redacted(change))) // it has only strings
	_ = json.Unmarshal(text, &c)
	return c
}
