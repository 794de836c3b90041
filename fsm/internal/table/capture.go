package table

import "slices"

// Capture is a frozen view of a table. Another goroutine may read it while the table changes.
type Capture struct {
	Len     int            // number of records
	Stripes [stripes]Pages // in the order of their hashes
	table   *Table
}

// Capture copies a pointer for each page. Until [Capture.Release], the table copies a page before it changes it.
func (t *Table) Capture() *Capture {
	t.epoch++
	t.openCaptures++
	c := &Capture{Len: t.records, table: t}
	for i := range t.stripes {
		c.Stripes[i] = slices.Clone(t.stripes[i].pages)
	}
	return c
}

// Release ends the capture. It changes the table, so it needs the same lock.
func (c *Capture) Release() { c.table.openCaptures-- }

// unshare replaces page i of a stripe with a copy if a capture may read it.
func (t *Table) unshare(s *stripe, i int) {
	if t.openCaptures > 0 && s.pages[i].epoch < t.epoch {
		own := *s.pages[i]
		own.epoch = t.epoch
		s.pages[i] = &own
	}
}

// Pages is a captured stripe.
type Pages []*page

// Records iterates over the records. Their order differs between replicas.
func (pages Pages) Records(yield func(Record) bool) {
	for _, p := range pages {
		// After a corrupt size, the start of the next record is unknown.
		for r := Record(p.buf[:p.used]); len(r) > offKey && r.size() <= len(r); r = r[r.size():] {
			if r[offWords]&dead == 0 && !yield(r) {
				return
			}
		}
	}
}
