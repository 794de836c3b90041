package catalogfsm

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"

	"github.com/rlstore/rlstore/fsm/header"
)

// Command is a change to the catalog. Exactly one of the fields after By is set. Each implements
// [command].
//
// A log entry consists of a header (see package header) and the Command as JSON.
type Command struct {
	// By identifies who requested the command through the API. It is nil if a node issued the command itself.
	By *Credential `json:"by,omitempty"`

	Init           *Init           `json:"init,omitempty"`
	PutPolicy      *PutPolicy      `json:"put_policy,omitempty"`
	DeletePolicy   *DeletePolicy   `json:"delete_policy,omitempty"`
	RemoveMember   *RemoveMember   `json:"remove_member,omitempty"`
	PutOverride    *PutOverride    `json:"put_override,omitempty"`
	DeleteOverride *DeleteOverride `json:"delete_override,omitempty"`
	Expire         *Expire         `json:"expire,omitempty"`
	SetEnforcement *SetEnforcement `json:"set_enforcement,omitempty"`
	PutToken       *PutToken       `json:"put_token,omitempty"`
	RevokeToken    *RevokeToken    `json:"revoke_token,omitempty"`
	SetAuth        *SetAuth        `json:"set_auth,omitempty"`
	SetSettings    *SetSettings    `json:"set_settings,omitempty"`
	SetFormat      *SetFormat      `json:"set_format,omitempty"`
	BeginRestore   *BeginRestore   `json:"begin_restore,omitempty"`
	LoadRestore    *LoadRestore    `json:"load_restore,omitempty"`
	FinishRestore  *FinishRestore  `json:"finish_restore,omitempty"`
}

// entryKind is the kind in the header of every catalog entry.
const entryKind = 64

type command interface {
	// check returns an error if the command would stop the machine.
	check() error
	// apply changes v, a shallow copy of the view with a new revision and index. now is cluster
	// time. If the command fails or changes nothing, v is not used.
	apply(v *View, now uint64) (*Result, error)
}

// unwrap returns the one command that is set in c.
func (c *Command) unwrap() (command, error) {
	var set []command
	for _, f := range reflect.ValueOf(*c).Fields() {
		if cmd, ok := f.Interface().(command); ok && !f.IsNil() {
			set = append(set, cmd)
		}
	}
	if len(set) != 1 {
		return nil, fmt.Errorf("fsm: a catalog entry must have exactly one command, not %d", len(set))
	}
	return set[0], nil
}

// Encode returns the log entry for a command. stamp is cluster time in nanoseconds. Encode returns
// an error for a command that would stop the machine.
func Encode(stamp uint64, c Command) ([]byte, error) {
	cmd, err := c.unwrap()
	if err != nil {
		return nil, err
	}
	if err := cmd.check(); err != nil {
		return nil, err
	}
	b, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	e := append(header.Begin(make([]byte, 0, header.Size+len(b)), entryKind), b...)
	return header.Seal(e, stamp), nil
}

// decode is the inverse of [Encode]. It doesn't check the values of the fields.
func decode(entry []byte) (stamp uint64, c Command, err error) {
	k, stamp, body, err := header.Open(entry)
	if err != nil {
		return 0, c, err
	}
	if k != entryKind {
		return 0, c, fmt.Errorf("fsm: unknown catalog entry kind %d: it was written by a newer rlstore", k)
	}
	if err := decodeStrict(body, &c); err != nil {
		return 0, c, fmt.Errorf("fsm: the catalog entry is malformed, or was written by a newer rlstore: %w", err)
	}
	return stamp, c, nil
}

// decodeStrict decodes JSON and rejects unknown fields. A replica that ignored them would diverge from newer
// replicas.
func decodeStrict(b []byte, into any) error {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(into); err != nil {
		return err
	}
	if _, err := dec.Token(); err != io.EOF {
		return errors.New("there is more after the end of the JSON")
	}
	return nil
}
