package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/internal/codec"
)

// internedSets has one limitSet for each setKey. Between entries, it contains exactly the sets with refs > 0.
type internedSets struct {
	byID        []*limitSet // nil if the id is free
	byBytes     map[setKey]*limitSet
	free        []uint32
	memory      map[string]*policyMemory // by limitSet.memoryKey
	bytes       int                      // the sum of limitSet.bytes
	maybeUnused []*limitSet              // may have no references; removeUnused checks them at the end of an entry
	content     []byte                   // a buffer for intern
}

// setKey identifies a set. After an upgrade, buckets and holds keep their old sets until they are used again.
type setKey struct {
	encoded string
	format  uint8 // see rulesOf
}

func (s *limitSet) key() setKey { return setKey{codec.String(s.encoded), s.format} }

// intern returns the edition with this encoding and the rules of a format. A new set survives
// [internedSets.removeUnused] only if something refers to it.
func (ss *internedSets) intern(encoded string, format uint8) (e edition, err error) {
	ss.content, e.revision = splitRevision(ss.content[:0], encoded, format)
	if e.set = ss.byBytes[setKey{codec.String(ss.content), rulesOf(format)}]; e.set != nil {
		return e, nil
	}
	if e.set, err = decodeLimitSet(codec.String(ss.content), format); err == nil {
		ss.add(e.set)
	}
	return e, err
}

// mustIntern is like intern, for a set that this package has encoded or decoded before.
func (ss *internedSets) mustIntern(encoded string, format uint8) edition {
	e, _ := ss.intern(encoded, format)
	return e
}

func (ss *internedSets) add(s *limitSet) {
	if n := len(ss.free); n > 0 {
		s.id, ss.free = ss.free[n-1], ss.free[:n-1]
		ss.byID[s.id] = s
	} else {
		s.id = uint32(len(ss.byID))
		ss.byID = append(ss.byID, s)
	}
	ss.byBytes[s.key()] = s
	if s.memory = ss.memory[s.memoryKey()]; s.memory == nil {
		s.memory = &policyMemory{}
		ss.memory[strings.Clone(s.memoryKey())] = s.memory
	}
	ss.count(s, 1)
	ss.maybeUnused = append(ss.maybeUnused, s)
}

func (ss *internedSets) count(s *limitSet, delta int) {
	s.memory.sets += delta
	s.memory.setBytes += delta * s.bytes
	ss.bytes += delta * s.bytes
}

// upgrade gives each set with older rules a counterpart with those of format.
func (ss *internedSets) upgrade(format uint8) {
	for _, s := range ss.byID {
		if s == nil || s.current().format >= rulesOf(format) {
			continue
		}
		if s.upgraded != nil {
			ss.unref(s.upgraded)
		}
		s.upgraded = ss.mustIntern(string(s.encoded), format).set
		s.upgraded.refs++
	}
}

// get returns the set with an id, or nil if there is none.
func (ss *internedSets) get(id uint32) *limitSet {
	if uint64(id) >= uint64(len(ss.byID)) {
		return nil
	}
	return ss.byID[id]
}

func (ss *internedSets) unref(s *limitSet) {
	s.refs--
	if s.refs == 0 {
		ss.maybeUnused = append(ss.maybeUnused, s)
	}
}

// removeUnused removes the sets without references.
func (ss *internedSets) removeUnused() {
	for i := 0; i < len(ss.maybeUnused); i++ { // the list may grow
		if s := ss.maybeUnused[i]; s.refs == 0 && ss.byID[s.id] == s {
			if s.upgraded != nil {
				ss.unref(s.upgraded)
			}
			delete(ss.byBytes, s.key())
			ss.byID[s.id] = nil
			ss.free = append(ss.free, s.id)
			if ss.count(s, -1); s.memory.sets == 0 {
				delete(ss.memory, s.memoryKey())
			}
		}
	}
	clear(ss.maybeUnused)
	ss.maybeUnused = ss.maybeUnused[:0]
}
