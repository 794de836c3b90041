package api

// The kinds of work that a [CancelRequest] can name.
const (
	WorkSplit   = "split"   // all splits that have not begun
	WorkRestore = "restore" // the restore that has not replaced anything yet
)

// CancelRequest is the body of POST /v1/cluster/cancel.
type CancelRequest struct {
	Work string `json:"work"` // [WorkSplit] or [WorkRestore]
}

// Check returns an [InvalidRequest] problem if the work is unknown.
func (r *CancelRequest) Check() error {
	if r.Work != WorkSplit && r.Work != WorkRestore {
		return NewProblem(InvalidRequest, "can't cancel %.40q; use split or restore", r.Work)
	}
	return nil
}

// CancelResponse is the response to a [CancelRequest].
type CancelResponse struct {
	Canceled      bool `json:"canceled"`       // false if there was nothing to cancel
	PendingSplits int  `json:"pending_splits"` // as in [Cluster], afterwards
}
