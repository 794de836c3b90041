package httpapi

import (
	"context"
	"errors"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/observe/audit"
)

// Catalog is this node's copy of the catalog: policies with their overrides and history, tokens, settings and
// cluster-wide enforcement.
type Catalog interface {
	guard.Catalog
	// ChangeCatalog applies a command, and returns when all reachable nodes have it. Errors are problems.
	ChangeCatalog(ctx context.Context, cmd catalogfsm.Command) (catalogfsm.Result, error)
	// PurgePolicy deletes what a policy has left in all shards. revision is one at which the catalog didn't have it.
	// After an error, some shards may have done it.
	PurgePolicy(ctx context.Context, name string, revision uint64) error
	// PolicyMemory returns how many bytes of bucket-memory each policy uses, including deleted ones.
	PolicyMemory() map[string]int
	// Footprints returns what each policy would have in each shard of a future slot map. After an error, some are missing.
	Footprints(ctx context.Context, future api.SlotMap) ([]fsm.Footprint, error)
	// CheckLeader returns [api.NotLeader] unless this node leads the shard. Shard 0 is the catalog.
	CheckLeader(shard uint32) error
}

// freshCatalog returns the catalog if it is up to date, and admits the caller.
func (h *Handler) freshCatalog(r *request) (*catalogfsm.View, error) {
	view, err := h.Catalog.FreshCatalog()
	if err != nil {
		return nil, err
	}
	return view, r.Recheck()
}

// usableCatalog is like freshCatalog, but also accepts a copy by which the node decides takes.
func (h *Handler) usableCatalog(r *request) (*catalogfsm.View, error) {
	view, err := h.Catalog.FreshCatalog()
	if err != nil {
		if errors.Is(err, catalogfsm.ErrRemoved) || !h.Catalog.CatalogUsable() {
			return nil, err
		}
		view = h.Catalog.CatalogView()
	}
	return view, r.Recheck()
}

// awaitCatalog waits until a node may decide by its catalog, and that admits the caller.
func (h *Handler) awaitCatalog(r *request) error {
	if err := h.Limiter.AwaitCatalog(r.Context(), r.noForward); err != nil {
		return err
	}
	return r.Recheck()
}

// changeCatalog applies a command, and marks the request for the audit log. The catalog rechecks the caller's
// access token as it applies the command.
func (h *Handler) changeCatalog(r *request, what audit.Change, cmd catalogfsm.Command) (catalogfsm.Result, error) {
	r.change, cmd.By = &what, &r.Credential
	if err := h.checkForwarding(r, 0); err != nil {
		return catalogfsm.Result{}, err
	}
	return h.Catalog.ChangeCatalog(r.Context(), cmd)
}

// checkForwarding returns an error if another node leads the shard, and the caller forbids forwarding.
func (h *Handler) checkForwarding(r *request, shard uint32) error {
	if !r.noForward {
		return nil
	}
	return h.Catalog.CheckLeader(shard)
}
