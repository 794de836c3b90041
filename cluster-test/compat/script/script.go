// Package script runs the same steps against two versions of package fsm so that a test can compare them. A [Player]
// executes each step of a script and reports everything that a caller of the state machine could observe.
//
// This package is also compiled inside the source trees of past releases, so it may use only what all of them export.
package script

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// Action is what a step does.
type Action string

// The actions, each with the fields of [Step] that it uses besides Machine.
const (
	Create     Action = "create"     // Shard, CallerMemory
	Apply      Action = "apply"      // Index, Data is the entry; a fork's child gets the number Into
	Snapshot   Action = "snapshot"   // writes one
	Capture    Action = "capture"    // stays open until the next Snapshot, which writes it first
	Reload     Action = "reload"     // loads the machine's own snapshot
	Load       Action = "load"       // Data is a snapshot
	Copy       Action = "copy"       // loads a snapshot into a new machine with the number Into
	Backup     Action = "backup"     // like Copy, with only what a backup contains
	Peek       Action = "stale peek" // Data is the operation, Policy
	List       Action = "list"       // Policy, Key, Timestamp; lists usage and credits
	Inspect    Action = "inspect"    // Timestamp; calls the readers that need no policy
	Switches   Action = "switches"   // Changes has one element
	PassTime   Action = "pass time"  // Changes, Wall
	Split      Action = "split"      // Routes
	Reassign   Action = "reassign"   // Routes, Version; each child gets the number Into plus its shard
	ReplayTake Action = "replay"     // Policy, Key, Cost, Timestamp; uses fsm.Replay instead of a machine
)

// Step is one use of a machine.
type Step struct {
	Action  Action
	Machine int // a number that the script has chosen
	Into    int
	Damaged bool // the machine is a copy that may have got damaged or forged data

	Shard        uint32
	CallerMemory int
	Index        uint64
	Data         []byte

	Policy    *Policy
	Key       string
	Cost      int64
	Timestamp uint64 // cluster time
	Wall      int64  // time of day
	Changes   []Change
	Routes    []api.SlotRange
	Version   uint64 // of the slot map
}

// Policy is a [policy.Set] with its overrides. The sets are encoded.
type Policy struct {
	Set       []byte
	Overrides map[string][]byte // by key
}

// Change is a [policy.Change].
type Change struct {
	At       int64
	Policies map[string]*Policy
	Edits    []policy.Edit
}

// Fact is something that a step has shown. Two versions agree if they report the same facts in the same order.
type Fact struct {
	Name  string
	Shard uint32 // only for a Chunk
	Data  []byte
}

// The names of the facts whose data is binary. All others are text.
const (
	Reply         = "reply"
	SnapshotBytes = "snapshot"
	Chunk         = "chunk"
	SwitchEntry   = "entry with switches"
)

// The names of the facts that say that a step went wrong.
const (
	Failure = "failure" // the machine returned an error. Its text may differ between versions, so there is no data
	Panic   = "panic"
)
