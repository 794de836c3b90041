package httpapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// nodeHost is the [Host] of a node, which has a limiter and a catalog. See also credits.go and explain.go.
type nodeHost struct{ *Handler }

func (nodeHost) WithTimeout(r *request, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(r.Context(), timeout)
}

func (n nodeHost) ReadOperations(r *request, v any, optional bool) (binary *wire.Batch, err error) {
	media, body, err := readTyped(r, optional, operationMedia...)
	if err != nil || media == "" {
		return nil, err
	}
	err = n.Limiter.RunQueued(r.Context(), r.Caller(), len(body), func() error {
		if media == api.MediaJSON {
			return decodeJSON(body, v)
		}
		binary, err = wire.DecodeBatch(body)
		return err
	})
	return binary, err
}

var operationMedia = []string{api.MediaJSON, api.MediaBatch}

func (n nodeHost) CheckSettings(r *request, name string) (settings api.HTTPSettings, err error) {
	if err := r.AdmitPolicy(name); err != nil {
		return settings, err
	}
	if err := n.awaitCatalog(r); err != nil {
		return settings, err
	}
	settings, err = n.PolicyHTTP(r.Context(), name, 0)
	if err == errNoPolicy {
		// A peek waits for a node that was partitioned, and says why if there is no policy.
		_, peekErr := n.runOne(r, wire.Op{Kind: wire.Peek}, &keyBody{Policy: &name, Key: &name}, false)
		if settings, err = n.PolicyHTTP(r.Context(), name, 0); err != nil {
			return settings, cmp.Or(peekErr, err)
		}
	}
	return settings, err
}

func (n nodeHost) PolicyHTTP(_ context.Context, name string, _ uint64) (api.HTTPSettings, error) {
	p := n.Catalog.CatalogView().Policy(name)
	if p == nil {
		return api.HTTPSettings{}, errNoPolicy
	}
	return api.HTTPSettings{
		PolicyRevision: p.Doc.Revision, Check: p.Doc.Check, Headers: p.Doc.Headers,
		Billed: policy.IsBilled(p.Doc.Limits...),
	}, nil
}

var errNoPolicy = api.NewProblem(api.UnknownPolicy, "there is no such policy")

func (n nodeHost) LimitSet(name string) (*policy.Set, bool) {
	return n.Catalog.CatalogView().LimitSet(name)
}

func (n nodeHost) PeekHeld(r *request, body any, afterMS uint32) (any, error) {
	res, err := n.runOne(r, wire.Op{Kind: wire.Peek, WantsHeld: true, AfterMS: afterMS}, body.(opBody), true)
	if err != nil {
		return nil, err
	}
	return n.response(r, res), nil
}

// ReadyInOutage passes if the node can decide takes, or else apply their policies' on_unavailable.
func (n nodeHost) ReadyInOutage() []api.ReadinessCheck {
	checks := slices.DeleteFunc(n.Ready(), func(c api.ReadinessCheck) bool { return c.Name != "member" })
	return append(checks,
		api.ReadinessCheck{Name: "policies", OK: n.Catalog.CatalogUsable(), Detail: "this node does not have them all"})
}

func (n nodeHost) ExplainNoLeader() string {
	if n.Catalog.CatalogView().SlotMapVersion() == 0 {
		if c := n.reports.get(n.Cluster); c.ClusterID == "" {
			return c.NodeID + " is not in a cluster yet; 'rlstore status' says why"
		}
	}
	return ""
}
