package rltest

import (
	"context"
	"io"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/memnode"
)

// unsupported stubs out membership changes and snapshots, which this store does not support.
type unsupported struct{}

var (
	errSingleNode  = api.NewProblem(api.Conflict, "rltest has only one node")
	errNoSnapshots = api.NewProblem(api.Conflict, "rltest has no snapshots")
)

func (unsupported) Transfer(context.Context, uint32, string, bool) (string, error) {
	return memnode.ID, nil
}
func (unsupported) AddMember(context.Context, string, string, string) error { return errSingleNode }
func (unsupported) RemoveMember(context.Context, string) error              { return errSingleNode }
func (unsupported) FinalizeUpgrade(context.Context) error                   { return errSingleNode }
func (unsupported) ReplaceMember(context.Context, string) error             { return errSingleNode }
func (unsupported) Drain(context.Context) error                             { return errSingleNode }
func (unsupported) Save(context.Context, io.Writer) error                   { return errNoSnapshots }
func (unsupported) Restore(context.Context, io.Reader, *catalogfsm.Credential, catalogfsm.FinishRestore) (api.Snapshot, error) {
	return api.Snapshot{}, errNoSnapshots
}
