package ledger

import "github.com/rlstore/rlstore/api"

// A row's tokens get more expensive for the key as the window goes on: first the allowance pays, then credits or a later window,
// and last nobody, which is overage. A top-up or a larger plan breaks that order. So a posting that is cheaper than something before it
// begins a new stretch of the row. Within a stretch, the most expensive tokens are the latest; see return.go.
//
// A row remembers what it had when each stretch began, except for the first, which began with nothing.

// maxMarkers bounds the stretches of a row after the first. One more merges the two oldest.
const maxMarkers = 3

// The positions of a marker's values, from [rowMarkers] on.
const (
	markerAt   = iota // when the stretch began, as a time of day; 0 if the marker is unused
	markerRest        // included or owed
	markerPaid        // by credits, or borrowed
	markerOverage
	markerOwed // the part of markerRest that was a debt. Only the wallet knows that, so see [values.trimOwed]
	markerValues
)

// marker is the beginning of a stretch.
type marker [markerValues]int64

func (v *values) marker(i int) *marker { return (*marker)(v[rowMarkers+i*markerValues:]) }

// markers returns how many markers a row uses.
func (v *values) markers() (n int) {
	for n < maxMarkers && v.marker(n)[markerAt] != 0 {
		n++
	}
	return n
}

// markerFor returns a marker with all that a row has now.
func (v *values) markerFor(at int64) marker {
	paid := v[rowFromCredits] + v[rowBorrowed]
	return marker{at, max(0, v[rowUsed]-paid-v[rowOverage]), paid, v[rowOverage], 0}
}

// stretches is what a row has in its last few stretches.
type stretches struct {
	all, paid, overage int64
	owedBefore         int64 // the row's debt from earlier ones
	first              int   // the number of the first, from 0
}

// wholeRow stands for all stretches of any row.
var wholeRow = stretches{all: api.MaxCost, paid: api.MaxCost, overage: api.MaxCost}

// after returns what a row has gained since a marker.
func (v *values) after(m *marker) stretches {
	now := v.markerFor(0)
	s := stretches{paid: max(0, now[markerPaid]-m[markerPaid]), overage: max(0, now[markerOverage]-m[markerOverage])}
	s.owedBefore = m[markerOwed]
	s.all = s.paid + s.overage + max(0, now[markerRest]-m[markerRest])
	return s
}

func (v *values) latestStretch() stretches {
	if n := v.markers(); n > 0 {
		return v.after(v.marker(n - 1))
	}
	return v.after(&marker{})
}

// stretchesFrom returns the stretch of a time of day together with all later ones. If it has used up some already, it returns more.
func (v *values) stretchesFrom(at int64, usedUp stretches) stretches {
	for i := v.markers() - 1; i >= 0; i-- {
		s := v.after(v.marker(i))
		s.first = i + 1
		if v.marker(i)[markerAt] <= at && s.all > 0 && (usedUp.first == 0 || s.first < usedUp.first) {
			return s
		}
	}
	return wholeRow
}

// needsStretch reports whether some tokens of a posting are cheaper than some of a row's latest stretch. owed is the row's debt in
// the wallet.
func (v *values) needsStretch(p *Posting, owed int64) bool {
	latest := v.latestStretch()
	if p.Tokens > p.Beyond {
		return latest.paid+latest.overage > 0 || owed > latest.owedBefore
	}
	isPaid := p.Borrowed.Tokens > 0 || p.Wallet != nil && (p.Wallet.balance > 0 || p.MayOwe)
	return p.Tokens > 0 && isPaid && latest.overage > 0
}

// beginStretch begins a stretch at a time of day, or with the latest one if that is later.
func (v *values) beginStretch(at, owed int64) {
	n := v.markers()
	if n > 0 {
		at = max(at, v.marker(n - 1)[markerAt])
	}
	if n == maxMarkers {
		copy(v[rowMarkers:], v[rowMarkers+markerValues:])
		n--
	}
	*v.marker(n) = v.markerFor(max(1, at))
	v.marker(n)[markerOwed] = owed
}

// trimOwed lets the markers follow a debt that has been paid. Call it before the row gets a new one.
func (v *values) trimOwed(owed int64) {
	for i := range v.markers() {
		v.marker(i)[markerOwed] = min(v.marker(i)[markerOwed], owed)
	}
}

// trimStretches lets the markers follow a row that has lost tokens, and drops the stretches at its end that have none.
func (v *values) trimStretches() {
	now, isLast := v.markerFor(0), true
	for i := v.markers() - 1; i >= 0; i-- {
		m := v.marker(i)
		for j := markerRest; j <= markerOverage; j++ {
			m[j] = min(m[j], now[j])
		}
		if isLast = isLast && v.after(m).all == 0; isLast {
			*m = marker{}
		}
	}
}
