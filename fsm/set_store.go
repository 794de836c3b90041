package fsm

// setStore interns sets by their encoding. Between entries, it contains exactly the sets with refs > 0.
type setStore struct {
	byID    []*limitSet // nil if the id is free
	byBytes map[string]*limitSet
	free    []uint32
	usage   map[string]*usage // by limitSet.account
	idle    []*limitSet       // may have no references; collect checks them at the end of an entry
}

// intern returns the set with this encoding. A new set survives the next collect only if something refers
// to it.
func (ss *setStore) intern(encoded string) (*limitSet, error) {
	if s := ss.byBytes[encoded]; s != nil {
		return s, nil
	}
	s, err := newSet(encoded)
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
	s.usage = ss.usage[s.account()]
	if s.usage == nil {
		s.usage = &usage{}
		ss.usage[s.account()] = s.usage
	}
	s.usage.sets++
	ss.idle = append(ss.idle, s)
	return s, nil
}

// get returns the set with an id, or nil if there is none.
func (ss *setStore) get(id uint32) *limitSet {
	if uint64(id) >= uint64(len(ss.byID)) {
		return nil
	}
	return ss.byID[id]
}

func (ss *setStore) unref(s *limitSet) {
	s.refs--
	if s.refs == 0 {
		ss.idle = append(ss.idle, s)
	}
}

// collect removes the sets without references.
func (ss *setStore) collect() {
	for _, s := range ss.idle {
		if s.refs == 0 && ss.byID[s.id] == s {
			delete(ss.byBytes, string(s.encoded))
			ss.byID[s.id] = nil
			ss.free = append(ss.free, s.id)
			s.usage.sets--
			if s.usage.sets == 0 {
				delete(ss.usage, s.account())
			}
		}
	}
	clear(ss.idle)
	ss.idle = ss.idle[:0]
}
