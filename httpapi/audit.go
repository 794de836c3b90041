package httpapi

import (
	"cmp"
	"io"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/tracing"
)

// change describes a request for the audit log.
type change struct {
	Policy      string  `json:"policy,omitempty"`
	Override    string  `json:"override,omitempty"` // key or pattern
	Reason      string  `json:"reason,omitempty"`   // as given by the caller
	Token       string  `json:"token,omitempty"`    // name
	Member      string  `json:"member,omitempty"`   // node id
	Shard       *uint64 `json:"shard,omitempty"`    // whose leadership is transferred
	Enforcement string  `json:"enforcement,omitempty"`
	Auth        string  `json:"auth,omitempty"` // enabled or disabled

	BucketMemory string `json:"bucket_memory,omitempty"`
	Snapshot     string `json:"snapshot,omitempty"` // restored
	Upgrade      string `json:"upgrade,omitempty"`  // finalized
}

// AuditLog writes one JSON line per administrative change.
type AuditLog struct {
	w      io.Writer // gets each line in a single write; nil if the log is disabled
	logger *slog.Logger
	errors prometheus.Counter
}

// NewAuditLog returns a log that writes to w, which must be safe for concurrent use. If w is nil, it
// writes nothing.
func NewAuditLog(w io.Writer, r prometheus.Registerer, logger *slog.Logger) *AuditLog {
	return &AuditLog{w, logger, promauto.With(r).NewCounter(prometheus.CounterOpts{
		Name: "rlstore_audit_errors_total",
		Help: "Changes that are missing from the audit log because writing to it failed. It should be 0.",
	})}
}

// auditLine is one line of the log. Only requests have By, Address and RequestID.
type auditLine struct {
	Time    string `json:"time"`              // RFC 3339, when the change ended
	By      string `json:"by,omitempty"`      // name of the token; empty if there was none
	Address string `json:"address,omitempty"` // IP address
	Action  string `json:"action"`            // name of the route, member-joined or member-removed
	change
	Result    string `json:"result"` // done, not_applied or unknown
	Error     string `json:"error,omitempty"`
	RequestID string `json:"request_id,omitempty"`
	TraceID   string `json:"trace_id,omitempty"`
}

func (l *AuditLog) write(line auditLine) {
	if l.w == nil {
		return
	}
	if _, err := l.w.Write(encode(line)); err != nil {
		l.errors.Inc()
		l.logger.Error("could not write to the audit log, so this change is missing from it", "error", err,
			"by", line.By, "action", line.Action, "request_id", line.RequestID)
	}
}

// Event writes a line if e says that a node has joined or was removed. That can happen without a
// request: nodes with a certificate join by themselves.
func (l *AuditLog) Event(e api.Event) {
	if e.Type == api.EventMember {
		l.write(auditLine{Time: e.At, Action: "member-" + e.Change, change: change{Member: e.Node}, Result: "done"})
	}
}

// beginChange reauthorizes the caller, and marks the request for the audit log. Call it before a change that
// doesn't go through changeCatalog.
func (r *request) beginChange(what change) error {
	err := r.reauthorize()
	if err == nil {
		r.change = what
	}
	return err
}

// audit writes a line about a request that changes something. err is the result of the request.
func (s *Service) audit(r *request, err error) {
	if s.Audit == nil || r.change == (change{}) {
		return
	}
	line := auditLine{
		Time: s.Now().UTC().Format(time.RFC3339Nano), Address: r.Address, Action: r.route.Name, change: r.change,
		Result: "done", RequestID: r.id, TraceID: tracing.From(r.Context()).TraceID(),
	}
	if r.Token != nil {
		line.By = r.Token.Name
	}
	if err != nil {
		p := api.AsProblem(err)
		line.Result, line.Error = string(p.Outcome), cmp.Or(p.Detail, p.Title)
	}
	s.Audit.write(line)
}
