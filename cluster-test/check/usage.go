package check

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// Listing is a complete answer to GET /v1/usage with window=all. Its policy must be strict, have one fixed window in
// UTC with keep, and never change. It may get takes, refunds, and reservations that count as spent when they expire.
type Listing struct {
	Call, Return int64 // like those of an [Op]
	Policy       string
	Rows         []api.Usage
}

// account identifies a row of a listing.
type account struct {
	key    string
	window int64 // its start, as a time of day
}

// balance is what an account has used after an operation.
type balance struct {
	used  int64
	after *place
	limit *oracle.Limit
}

// ledger has the balances of each account, in the order of the log.
type ledger map[account][]balance

// book adds the tokens of p to the window of charge, which is p or its reservation. made has the key and the limit.
// What a refund doesn't find in that window has paid a debt from the 16 before.
func (l ledger) book(p, made, charge *place, tokens int64) {
	limit := &made.Op.Set.Limits[0]
	key := account{made.Op.Key, limit.WindowOfCharge(charge.Place, p.Place)}
	for back := 0; back <= 16; back++ {
		if past := l[key]; len(past) > 0 {
			tokens += past[len(past)-1].used
		}
		l[key] = append(l[key], balance{max(0, tokens), p, limit})
		if tokens >= 0 || p.Op.Kind != wire.Refund {
			return
		}
		key.window = limit.WindowBefore(key.window)
	}
}

// newLedger adds up the answers that callers got, or would have got if these had arrived.
func newLedger(shards [][]*place, policy string) ledger {
	l, reservations := ledger{}, map[[16]byte]*place{}
	for _, p := range slices.Concat(shards...) {
		made := p
		if p.Op.Kind.ActsOnHold() {
			made = reservations[p.Op.Hold]
		}
		if made == nil || made.Op.Set.Policy != policy {
			continue
		}
		switch {
		case p.Verdict == oracle.Allowed:
			l.book(p, made, p, p.Op.Cost)
			if p.Op.Kind == wire.Reserve {
				reservations[p.Op.Hold] = p
			}
		case p.Verdict == oracle.Refunded:
			l.book(p, made, p, -p.Answer.Refunded)
		case p.Verdict == oracle.Settled && p.Op.Cost < made.Op.Cost:
			l.book(p, made, made, p.Op.Cost-made.Op.Cost)
		case p.Verdict == oracle.Settled:
			l.book(p, made, p, p.Answer.Charged)
		}
	}
	return l
}

// possible returns what a listing may show for an account. It must include all operations that were confirmed before
// its call, and can't include any that were sent after its return.
func (l ledger) possible(key account, during *Listing) []int64 {
	values := []int64{0}
	for _, b := range l[key] {
		if b.after.late < during.Call {
			values = values[:0]
		}
		if b.after.early <= during.Return {
			values = append(values, b.used)
		}
	}
	return values
}

// checkUsage checks that each listing shows the confirmed charges, less refunds.
func (c *checker) checkUsage(shards [][]*place) {
	ledgers := map[string]ledger{}
	for _, listing := range c.History.Listings {
		if ledgers[listing.Policy] == nil {
			ledgers[listing.Policy] = newLedger(shards, listing.Policy)
		}
		c.checkListing(listing, ledgers[listing.Policy])
	}
}

func (c *checker) checkListing(listing *Listing, l ledger) {
	listed := map[account]int64{}
	for key := range l {
		listed[key] = 0
	}
	for _, row := range listing.Rows {
		listed[account{row.Key, row.WindowStart.UnixNano()}] += row.Used
	}
	for key, used := range listed {
		if past := l[key]; len(past) > 0 && !past[0].limit.Keeps(key.window, c.latestTimeOfDay) {
			continue
		}
		if want := l.possible(key, listing); !slices.Contains(want, used) {
			c.add(WrongUsage, "the listing from %v to %v says that %q has used %d of %s in the window from %s, want one of %v",
				time.Duration(listing.Call), time.Duration(listing.Return), key.key, used, listing.Policy,
				time.Unix(0, key.window).UTC().Format(time.RFC3339), want)
		}
	}
}
