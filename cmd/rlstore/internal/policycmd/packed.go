package policycmd

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// packedList holds overrides in about 80 bytes each. A million of them would take 300 MiB as an []api.Override.
type packedList struct {
	rows   []*packedRow
	shared map[string]string // recent texts, so that equal ones are stored once
}

type packedRow struct {
	name   string // see nameOf
	text   string // the other fields, as JSON
	stored string // the text of the override that it replaces, if that is known
}

// nameOf encodes an id so that a pattern's prefix sorts right before the keys that it matches. Keys contain no NUL.
func nameOf(id api.OverrideID) string {
	return strings.TrimRight(id.Key+"\x00"+id.Network+"\x00"+id.Action, "\x00")
}

// packed converts the result of a function that returns a plain list.
func packed(list []api.Override, err error) (*packedList, error) {
	l := new(packedList)
	l.add(list...)
	return l, err
}

func (l *packedList) add(list ...api.Override) {
	for _, o := range list {
		l.rows = append(l.rows, &packedRow{name: nameOf(o.ID()), text: l.pack(o)})
	}
}

func (l *packedList) pack(o api.Override) string {
	const maxShared = 4096
	if l.shared == nil || len(l.shared) == maxShared {
		l.shared = map[string]string{}
	}
	o.Key, o.Network = "", ""
	encoded, _ := json.Marshal(o) // only strings and numbers
	text := cmp.Or(l.shared[string(encoded)], string(encoded))
	l.shared[text] = text
	return text
}

// unpack returns the override that has r's name and one of its texts.
func (r *packedRow) unpack(text string) api.Override {
	var o api.Override
	_ = json.Unmarshal([]byte(text), &o) // pack has encoded it
	key, rest, _ := strings.Cut(r.name, "\x00")
	network, _, _ := strings.Cut(rest, "\x00")
	o.Key, o.Network = key, network
	return o
}

func unpacked(rows []*packedRow) iter.Seq[api.Override] {
	return func(yield func(api.Override) bool) {
		var o api.Override
		for i, r := range rows {
			if i > 0 && r.text == rows[i-1].text && o.Network == "" && !strings.Contains(r.name, "\x00") {
				o.Key = r.name // decoding takes most of the time
			} else {
				o = r.unpack(r.text)
			}
			if !yield(o) {
				return
			}
		}
	}
}

// rowIndex is rows in the order of their names.
type rowIndex []*packedRow

func (l *packedList) index() rowIndex {
	x := slices.Clone(l.rows)
	slices.SortFunc(x, func(a, b *packedRow) int { return strings.Compare(a.name, b.name) })
	return x
}

// from returns the rows whose names are first or come after it.
func (x rowIndex) from(first string) rowIndex {
	i, _ := slices.BinarySearchFunc(x, first, func(r *packedRow, s string) int { return strings.Compare(r.name, s) })
	return x[i:]
}

// get returns the row with an id, or nil.
func (x rowIndex) get(id api.OverrideID) *packedRow {
	name := nameOf(id)
	if rest := x.from(name); len(rest) > 0 && rest[0].name == name {
		return rest[0]
	}
	return nil
}

// hasTwinOf reports whether o is for {acme} and a row is for {acme}*, or the reverse.
func (x rowIndex) hasTwinOf(o *api.Override) bool {
	twin, ok := overrides.Twin(o.ID())
	return ok && x.get(twin) != nil
}

// mayCoverOthers reports whether o may match the keys of a row with another name.
func (x rowIndex) mayCoverOthers(o *api.Override) bool {
	prefix, isPattern := api.CutPattern(o.Key)
	if !isPattern {
		return o.Network != ""
	}
	rest := x.from(prefix)
	if len(rest) > 0 && rest[0].name == o.Key {
		rest = rest[1:]
	}
	return len(rest) > 0 && strings.HasPrefix(rest[0].name, prefix)
}
