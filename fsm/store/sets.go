package store

import (
	"strings"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Decoder is [bucket.DecodeSet], or a function that adds to its result.
type Decoder func(encoded string, format uint8) (*bucket.Set, error)

// Sets has one decoded set for each encoding and its rules. Between entries, it contains exactly the sets that something
// refers to. After an upgrade, buckets and holds keep their old sets until they are used again.
type Sets struct {
	decode      Decoder
	byID        []*bucket.Set // nil if the id is free
	uses        []setUse      // parallel to byID
	byBytes     map[setKey]*bucket.Set
	free        []uint32
	memory      map[string]*policyMemory // by memoryKey
	bytes       int                      // the sum of setUse.bytes
	maybeUnused []*bucket.Set            // may have no references; RemoveUnused checks them
	content     []byte                   // a buffer for Intern
	parent      *Sets                    // only during [Sets.KeepIDs]
}

type setKey struct {
	encoded string
	format  uint8 // see formats.OfSets
}

// setUse is what the store counts for a set.
type setUse struct {
	refs   int           // the buckets, remembered request ids, live holds and other sets that use it
	bytes  int           // the memory that it counts for
	memory *policyMemory // all sets of a policy share one
}

func newSets(decode Decoder) Sets {
	return Sets{decode: decode, byBytes: map[setKey]*bucket.Set{}, memory: map[string]*policyMemory{}}
}

func keyOf(s *bucket.Set) setKey { return setKey{codec.String(s.Encoded), s.Format} }

// Len returns the number of sets.
func (ss *Sets) Len() int { return len(ss.byBytes) }

// ByID returns the sets by their ids, with nil for a free id. Don't change it.
func (ss *Sets) ByID() []*bucket.Set { return ss.byID }

// Get returns the set with an id, or nil if there is none.
func (ss *Sets) Get(id uint32) *bucket.Set {
	if uint64(id) >= uint64(len(ss.byID)) {
		return nil
	}
	return ss.byID[id]
}

// HasAny reports whether any set matches.
func (ss *Sets) HasAny(matches func(*bucket.Set) bool) bool {
	for _, s := range ss.byID {
		if s != nil && matches(s) {
			return true
		}
	}
	return false
}

// HasKeyspace reports whether any set counts against the memory of a keyspace.
func (ss *Sets) HasKeyspace(keyspace string) bool { return ss.memory[keyspace] != nil }

// Intern returns the edition with this encoding and the rules of a format. A new set survives
// [Sets.RemoveUnused] only if something refers to it.
func (ss *Sets) Intern(encoded string, format uint8) (e bucket.Edition, err error) {
	ss.content, e.Revision = splitRevision(ss.content[:0], encoded, format)
	content := codec.String(ss.content)
	e.Set = ss.byBytes[setKey{content, formats.OfSets(format)}]
	if e.Set != nil {
		return e, nil
	}
	e.Set, err = ss.decode(content, format)
	if err == nil {
		ss.add(e.Set)
	}
	return e, err
}

// MustIntern is like Intern, for a set that has been encoded or decoded before.
func (ss *Sets) MustIntern(encoded string, format uint8) bucket.Edition {
	e, _ := ss.Intern(encoded, format)
	return e
}

// Adopt returns the counterpart of another store's set, and whether it is new.
func (ss *Sets) Adopt(other *bucket.Set) (s *bucket.Set, isNew bool) {
	if s := ss.byBytes[keyOf(other)]; s != nil {
		return s, false
	}
	return ss.MustIntern(string(other.Encoded), other.Format).Set, true
}

// KeepIDs makes the sets that ss adopts from parent keep their ids until done is called, so that records can move
// unchanged. ss must be empty, and parent must not add or remove a set meanwhile.
func (ss *Sets) KeepIDs(parent *Sets) (done func()) {
	ss.parent = parent
	ss.byID = make([]*bucket.Set, len(parent.byID))
	ss.uses = make([]setUse, len(parent.byID))
	return func() {
		ss.parent = nil
		for id, s := range ss.byID {
			if s == nil {
				ss.free = append(ss.free, uint32(id))
			}
		}
	}
}

// Decode is like Intern, but the set is not shared, and nothing can be stored with it. It changes nothing in ss.
func (ss *Sets) Decode(encoded []byte, format uint8) (bucket.Edition, error) {
	content, revision := splitRevision(nil, string(encoded), format)
	s, err := ss.decode(string(content), format)
	return bucket.Edition{Set: s, Revision: revision}, err
}

// splitRevision appends the encoding that identifies a set in a format, and returns the set's revision.
func splitRevision(dst []byte, encoded string, format uint8) (content []byte, revision uint64) {
	dst, revision = wire.AppendWithRevision(dst, encoded, 0)
	if !formats.SharedSets.In(format) {
		dst = append(dst[:0], encoded...)
	}
	return dst, revision
}

func (ss *Sets) add(s *bucket.Set) {
	switch n := len(ss.free); {
	case ss.parent != nil && ss.parent.byBytes[keyOf(s)] != nil:
		s.ID = ss.parent.byBytes[keyOf(s)].ID
	case n > 0:
		s.ID, ss.free = ss.free[n-1], ss.free[:n-1]
	default:
		s.ID = uint32(len(ss.byID))
		ss.byID, ss.uses = append(ss.byID, nil), append(ss.uses, setUse{})
	}
	memory := ss.memory[memoryKey(s)]
	if memory == nil {
		memory = &policyMemory{}
		ss.memory[strings.Clone(memoryKey(s))] = memory
	}
	ss.byID[s.ID], ss.byBytes[keyOf(s)] = s, s
	ss.uses[s.ID] = setUse{bytes: SetBytes(s), memory: memory}
	ss.count(s, 1)
	if s.Next != nil {
		s.Next = ss.MustIntern(string(s.Next.Encoded), s.Format).Set
		ss.Ref(s.Next)
	}
	ss.maybeUnused = append(ss.maybeUnused, s)
}

func (ss *Sets) count(s *bucket.Set, delta int) {
	use := &ss.uses[s.ID]
	use.memory.sets += delta
	use.memory.setBytes += delta * use.bytes
	ss.bytes += delta * use.bytes
}

// Upgrade gives each set with older rules a counterpart with those of format.
func (ss *Sets) Upgrade(format uint8) {
	for _, s := range ss.byID {
		if s == nil || s.Current().Format >= formats.OfSets(format) {
			continue
		}
		if s.Upgraded != nil {
			ss.Unref(s.Upgraded)
		}
		s.Upgraded = ss.MustIntern(string(s.Encoded), format).Set
		ss.Ref(s.Upgraded)
	}
}

// Ref keeps an interned set until [Sets.Unref].
func (ss *Sets) Ref(s *bucket.Set) { ss.uses[s.ID].refs++ }

// Unref undoes [Sets.Ref].
func (ss *Sets) Unref(s *bucket.Set) { ss.AddRefs(s, -1) }

// AddRefs is [Sets.Ref] n times, or [Sets.Unref] if n is negative.
func (ss *Sets) AddRefs(s *bucket.Set, n int) {
	use := &ss.uses[s.ID]
	use.refs += n
	if use.refs == 0 {
		ss.maybeUnused = append(ss.maybeUnused, s)
	}
}

// RemoveUnused removes the sets without references.
func (ss *Sets) RemoveUnused() {
	for i := 0; i < len(ss.maybeUnused); i++ { // the list may grow
		s := ss.maybeUnused[i]
		if ss.byID[s.ID] == s && ss.uses[s.ID].refs == 0 {
			ss.remove(s)
		}
	}
	clear(ss.maybeUnused)
	ss.maybeUnused = ss.maybeUnused[:0]
}

func (ss *Sets) remove(s *bucket.Set) {
	for _, other := range [...]*bucket.Set{s.Upgraded, s.Next} {
		if other != nil {
			ss.Unref(other)
		}
	}
	ss.count(s, -1)
	if ss.uses[s.ID].memory.sets == 0 {
		delete(ss.memory, memoryKey(s))
	}
	delete(ss.byBytes, keyOf(s))
	ss.byID[s.ID], ss.uses[s.ID] = nil, setUse{}
	ss.free = append(ss.free, s.ID)
}
