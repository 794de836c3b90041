// Package catalogscript applies a log to the state machine of the catalog, and reports what a test can compare between
// two versions.
//
// This package is also compiled inside the source tree of the last release, so it may use only what that exports.
package catalogscript

import (
	"bytes"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

// Bucket is a key of a policy, or of its anonymous part.
type Bucket struct{ Policy, Key string }

// Script is a log, and the buckets whose limits it reports.
type Script struct {
	Entries [][]byte
	Buckets []Bucket
	Skip    int // how many of the first entries need no state
}

// State is what a catalog has after an entry.
type State struct {
	Rejection string // the code of the entry's problem, if any
	Snapshot  []byte
	Sets      [][]byte // the encoded limit set of each bucket; empty if its policy doesn't exist
}

// Play applies the entries to a new catalog, and returns its state after each.
func Play(s Script) (states []State, _ error) {
	m := catalogfsm.New()
	for i, entry := range s.Entries {
		result, err := m.Apply(uint64(i+1), entry)
		if err != nil {
			return nil, err
		}
		if i < s.Skip {
			continue
		}
		state, err := stateOf(m, s.Buckets)
		if err != nil {
			return nil, err
		}
		if result.Err != nil {
			state.Rejection = string(result.Err.Code)
		}
		states = append(states, state)
	}
	return states, nil
}

func stateOf(m *catalogfsm.Machine, buckets []Bucket) (State, error) {
	sets := make([][]byte, len(buckets))
	for i, b := range buckets {
		if set, exists := m.View().LimitSet(b.Policy); exists {
			sets[i] = set.ForKey(b.Key).Encoded
		}
	}
	capture := m.Capture()
	defer capture.Release()
	var snapshot bytes.Buffer
	_, err := capture.WriteTo(&snapshot)
	return State{Snapshot: snapshot.Bytes(), Sets: sets}, err
}
