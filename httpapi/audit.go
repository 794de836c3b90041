package httpapi

import (
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/observe/audit"
	"github.com/rlstore/rlstore/observe/tracing"
)

// beginChange reauthorizes the caller, and marks the request for the audit log. Call it before a change that
// doesn't go through changeCatalog.
func (r *request) beginChange(what audit.Change) error {
	err := r.Confirm(r.route.Role)
	if err == nil {
		r.change = &what
	}
	return err
}

// writeAudit writes a line about a request that changes something. err is the result of the request.
func (h *Handler) writeAudit(r *request, err error) {
	if h.Audit == nil || r.change == nil {
		return
	}
	line := h.auditLine(r)
	line.Action, line.Change = r.route.Name, *r.change
	line.SetResult(err)
	h.Audit.Write(line)
}

func isKeyEdit(kind wire.Kind) bool { return kind.Traits().Audit == wire.AuditEach }
func isImport(kind wire.Kind) bool  { return kind.Traits().Audit == wire.AuditPerPolicy }

// auditKeyEdits writes a line for each edit of a key in a batch. The Go client sends some in batches, so the route
// doesn't tell. encoded and err are the limiter's answer.
func (h *Handler) auditKeyEdits(r *request, b *wire.Batch, refused limiter.Refusals, encoded []byte, err error) {
	if h.Audit == nil || !b.HasAny(isKeyEdit) || !r.HasRole(api.RoleWrite) {
		return
	}
	var reply *wire.Reply
	if err == nil {
		reply, err = wire.DecodeReply(encoded)
	}
	line := h.auditLine(r)
	var res wire.Result
	for _, op := range b.All() {
		if err == nil {
			_, err = reply.Next(&res)
		}
		if !isKeyEdit(op.Kind) || refused.Of(b, &op) != nil { // a refused key is a secret
			continue
		}
		result := err
		if err == nil && res.Status == wire.StatusError {
			result = res.Problem()
		}
		if policy := b.Policies[op.PolicyIndex].Name; op.Kind.ChangesCredits() {
			h.Audit.Credit(line, policy, &op, &res, result)
		} else {
			h.Audit.Reset(line, policy, &op, result)
		}
	}
}

// auditImports writes a line for each policy into which a batch imports usage.
func (h *Handler) auditImports(r *request, b *wire.Batch, reply []byte, err error) {
	if h.Audit == nil || !b.HasAny(isImport) || !r.HasRole(api.RoleWrite) {
		return
	}
	rows := make([]int, len(b.Policies))
	for _, op := range b.All() {
		if isImport(op.Kind) {
			rows[op.PolicyIndex]++
		}
	}
	for res := range b.Results(reply) {
		if err == nil && isImport(res.Op.Kind) && res.Status == wire.StatusError {
			err = res.Problem()
		}
	}
	for i, n := range rows {
		if n > 0 {
			line := h.auditLine(r)
			line.Action, line.Change = "usage-import", audit.Change{Policy: b.Policies[i].Name, Rows: n}
			line.SetResult(err)
			h.Audit.Write(line)
		}
	}
}

// auditLine returns a line that says who sent a request.
func (h *Handler) auditLine(r *request) audit.Line {
	line := audit.Line{
		Time: h.Now().UTC().Format(time.RFC3339Nano), Address: r.Address,
		RequestID: r.id, TraceID: tracing.From(r.Context()).TraceID(),
	}
	if r.Token != nil {
		line.By = r.Token.Name
	}
	return line
}
