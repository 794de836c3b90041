package server

import (
	"io"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/rescue"
	"github.com/rlstore/rlstore/snapshot"
)

// RecoverOptions say what [Recover] does.
type RecoverOptions = rescue.Options

// Recovery is what [Recover] found.
type Recovery = rescue.Report

// RecoveredGroup is what [Recover] found of the catalog or of a shard.
type RecoveredGroup = rescue.Group

// Recover creates a new cluster from the data directory of a stopped node whose cluster
// has lost a majority for good.
func Recover(o RecoverOptions) (*Recovery, error) { return rescue.Recover(o) }

// CorruptSnapshot is the error of [InspectSnapshot] for a damaged file.
type CorruptSnapshot = snapshot.CorruptError

// InspectSnapshot checks a whole snapshot, and describes it.
func InspectSnapshot(r io.Reader) (api.Snapshot, error) { return raftnode.InspectSnapshot(r) }
