package adapter

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// ErrRefused means that the cluster rejects this process's access token, or that one side rejects the other's
// certificate. Unlike an outage, that lasts until somebody corrects it.
var ErrRefused = errors.New("this process has no access to the cluster")

// edgeRefused begins the detail of a problem from [BlameEdge]. A result has only a code and a detail to carry that.
const edgeRefused = "the cluster rejects the edge's own access token: "

// BlameEdge rewords a problem that an edge has got from its cluster, if the callers would take it for one with their
// own token.
func BlameEdge(p *api.Problem) *api.Problem {
	if p.Code != api.Unauthorized && p.Code != api.Forbidden {
		return p
	}
	return api.NewProblem(p.Code, "%s%s", edgeRefused, p.Detail)
}

// BlamesEdge reports whether [BlameEdge] has reworded p.
func BlamesEdge(p *api.Problem) bool { return strings.HasPrefix(p.Detail, edgeRefused) }

// AccessChecker is implemented by a store that is in another process's cluster.
type AccessChecker interface {
	// CheckAccess returns nil if the cluster lets this process take tokens, and [ErrRefused] if it doesn't. Any other
	// error means that no node has said either. It changes nothing.
	CheckAccess(ctx context.Context) error
}

// checkAccessEvery bounds how long an idle process takes to notice that it has lost or regained its access.
const checkAccessEvery = 2 * time.Second

// WatchAccess calls changed with the reason when the cluster begins to reject this process, and with nil when it
// accepts it again. An outage changes nothing. WatchAccess returns when ctx ends.
func WatchAccess(ctx context.Context, store AccessChecker, changed func(rejection error)) {
	last := ""
	poll.Every(ctx, checkAccessEvery, func(ctx context.Context) {
		switch err := store.CheckAccess(ctx); {
		case err == nil && last != "":
			last = ""
			changed(nil)
		case errors.Is(err, ErrRefused) && err.Error() != last:
			last = err.Error()
			changed(err)
		}
	})
}
