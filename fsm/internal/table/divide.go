package table

// Fate says what [Table.Divide] does with a record.
type Fate uint8

// The values of [Fate].
const (
	Stays Fate = iota
	Moves
	IsCopied
)

// Divide moves or copies records to an empty table, where they have the set ids that decide returns. The order of the
// calls differs between replicas.
func (t *Table) Divide(to *Table, decide func(Record) (setID uint32, _ Fate)) {
	for i := range t.stripes {
		old := t.stripes[i]
		t.swept = old.index.AppendRange(t.swept[:0], 0, 1<<32-1)
		t.stripes[i], t.records, t.bytes = stripe{}, t.records-len(t.swept), t.bytes-old.bytes
		// The tags come in order, so in an index that grows with them, they would all crowd at its start.
		t.stripes[i].index.Reserve(len(t.swept))
		to.stripes[i].index.Reserve(len(t.swept))
		for _, e := range t.swept {
			r := old.record(e.Value())
			setID, fate := decide(r)
			if fate != Moves {
				t.addCopy(&t.stripes[i], e.Tag(), r)
			}
			if fate != Stays {
				to.addCopy(&to.stripes[i], e.Tag(), r).PutHeader(setID, r.Stamp())
			}
		}
		t.stripes[i].index.Reserve(0)
		to.stripes[i].index.Reserve(0)
	}
}

func (t *Table) addCopy(s *stripe, tag uint32, r Record) Record {
	added := t.add(s, tag, min(r.size(), len(r))) // its size may be corrupt
	copy(added, r)
	return added
}
