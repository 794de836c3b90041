package server

import (
	"io"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/rescue"
	"github.com/rlstore/rlstore/snapshot"
)

// RecoverOptions configures [Recover].
type RecoverOptions = rescue.Options

// Recovery is the report of [Recover].
type Recovery = rescue.Report

// RecoveredGroup is the part of a [Recovery] about the catalog or one shard.
type RecoveredGroup = rescue.Group

// Recover creates a new cluster from the data directory of a stopped node whose cluster
// has lost a majority permanently.
func Recover(o RecoverOptions) (*Recovery, error) { return rescue.Recover(o) }

// CorruptSnapshot is the error that [InspectSnapshot] returns for a damaged file.
type CorruptSnapshot = snapshot.CorruptError

// InspectSnapshot checks a whole snapshot, and describes it.
func InspectSnapshot(r io.Reader) (api.Snapshot, error) { return raftnode.InspectSnapshot(r) }
