package fsm

// internedSets has one limitSet for each encoding. Between entries, it contains exactly the sets with refs > 0.
type internedSets struct {
	byID        []*limitSet // nil if the id is free
	byBytes     map[string]*limitSet
	free        []uint32
	usage       map[string]*usage // by limitSet.usageKey
	maybeUnused []*limitSet       // may have no references; removeUnused checks them at the end of an entry
}

// intern returns the set with this encoding. A new set survives [internedSets.removeUnused] only if something refers
// to it.
func (ss *internedSets) intern(encoded string) (*limitSet, error) {
	if s := ss.byBytes[encoded]; s != nil {
		return s, nil
	}
	s, err := decodeLimitSet(encoded)
	if err != nil {
		return nil, err
	}
	if n := len(ss.free); n > 0 {
		s.id, ss.free = ss.free[n-1], ss.free[:n-1]
		ss.byID[s.id] = s
	} else {
		s.id = uint32(len(ss.byID))
		ss.byID = append(ss.byID, s)
	}
	ss.byBytes[string(s.encoded)] = s
	s.usage = ss.usage[s.usageKey()]
	if s.usage == nil {
		s.usage = &usage{}
		ss.usage[s.usageKey()] = s.usage
	}
	s.usage.sets++
	ss.maybeUnused = append(ss.maybeUnused, s)
	return s, nil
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
	for _, s := range ss.maybeUnused {
		if s.refs == 0 && ss.byID[s.id] == s {
			delete(ss.byBytes, string(s.encoded))
			ss.byID[s.id] = nil
			ss.free = append(ss.free, s.id)
			s.usage.sets--
			if s.usage.sets == 0 {
				delete(ss.usage, s.usageKey())
			}
		}
	}
	clear(ss.maybeUnused)
	ss.maybeUnused = ss.maybeUnused[:0]
}
