package api

// The kinds of work that a [CancelRequest] can name.
const (
	WorkSplit   = "split"   // all splits that have not begun
	WorkRestore = "restore" // the restore that has not replaced anything yet
	WorkRemoval = "removal" // the removals of all nodes whose shards are still moving away
)

// CancelRequest is the body of POST /v1/cluster/cancel.
type CancelRequest struct {
	Work string `json:"work"` // [WorkSplit], [WorkRestore] or [WorkRemoval]
}

// Check returns an [InvalidRequest] problem if the work is unknown.
func (r *CancelRequest) Check() error {
	if r.Work != WorkSplit && r.Work != WorkRestore && r.Work != WorkRemoval {
		return NewProblem(InvalidRequest, "can't cancel %.40q; use split, restore or removal", r.Work)
	}
	return nil
}

// CancelResponse is the response to a [CancelRequest].
type CancelResponse struct {
	Canceled      bool `json:"canceled"`       // false if there was nothing to cancel
	PendingSplits int  `json:"pending_splits"` // [Cluster.PendingSplits] after the cancellation
	// Staying lists the nodes whose removal was canceled.
	Staying []string `json:"staying,omitempty"`
}

// RemovalCanceled returns the problem that a node removal fails with when it is canceled with [WorkRemoval].
func RemovalCanceled(node string) *Problem {
	return NewProblem(Conflict, "node %s stays in the cluster, because its removal was canceled", node)
}
