package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Kind is a kind of violation.
type Kind OpKind

// The kinds of violations.
const (
	ReplicasDiffer   Kind = "replicas-differ"   // two replicas applied different entries at the same index
	IndexesGoBack    Kind = "indexes-go-back"   // one process applied an index twice, or out of order
	TermsGoBack      Kind = "terms-go-back"     // a later entry has a lower term
	BadEntry         Kind = "bad-entry"         // an entry doesn't follow its documentation
	UnknownLimits    Kind = "unknown-limits"    // a shard's log has limits that the catalog never had
	LostCharge       Kind = "lost-charge"       // an answer names a place that is in no log
	LostReset        Kind = "lost-reset"        // an answered reset is in no log
	LostEdit         Kind = "lost-edit"         // an answered edit is not in the catalog's log
	OtherPlace       Kind = "other-place"       // an answer names the place of another operation
	OnePlaceTwice    Kind = "one-place-twice"   // two requests were told the same place
	WrongAnswer      Kind = "wrong-answer"      // the oracle has another answer at that place
	OrderInverted    Kind = "order-inverted"    // an operation comes after a later one in the log
	TimeWentBack     Kind = "time-went-back"    // cluster time went back
	TimeRanAhead     Kind = "time-ran-ahead"    // cluster time ran faster than real time
	Unasked          Kind = "unasked"           // no request explains an applied operation
	NotAppliedWas    Kind = "not-applied-was"   // the caller was told that nothing was applied, but it was
	DoubleCharge     Kind = "double-charge"     // a request was charged twice
	OverAdmitted     Kind = "over-admitted"     // a limit admitted too much
	OverSpent        Kind = "over-spent"        // more was spent from a lease than it had, or after its end
	Starved          Kind = "starved"           // a caller was rejected because of what others use
	WrongSource      Kind = "wrong-source"      // the policy doesn't allow how a take was decided
	EditsInverted    Kind = "edits-inverted"    // a later edit has an earlier revision
	NotLinearizable  Kind = "not-linearizable"  // no order of the operations on a key explains their answers
	MalformedHistory Kind = "malformed-history" // a mistake of the recorder
)

// Violation is something that a correct store can't do.
type Violation struct {
	Kind Kind
	Text string
}

func (v Violation) String() string { return string(v.Kind) + ": " + v.Text }

// MaxViolations is how many violations a report keeps. ByKind counts all of them.
const MaxViolations = 100

// Report is the result of [Check].
type Report struct {
	Violations []Violation  // the first MaxViolations
	ByKind     map[Kind]int // all of them

	// The history.
	Ops, Done, NotApplied, Unknown, Stale int
	Edits                                 int

	// The logs.
	Entries    int // in all groups
	Shards     int // with an entry
	Places     int // operations in the shards' logs
	Applied    int // operations that were allowed or denied
	Failed     int // operations that were rejected, so they changed nothing
	Duplicates int // repeated request ids
	Replayed   int // repeated requests of sessions
	Clamped    int // entries with an earlier time than the one before
	Restarts   int // of replicas, which then apply entries again
	Revisions  int // of the catalog

	// What was compared.
	Answers    int // with the oracle
	Intervals  int // takes for which all intervals that end there were checked
	Slots      int // new permits for which the other permits were counted
	Keys       int // whose operations are linearizable
	KeysLeft   int // not checked, because they have too many operations or unsuitable limits
	KeysUnsure int // whose check took too long

	// Elsewhere counts takes that were decided without the log, by source. Leases counts the leases that they
	// used.
	Elsewhere map[string]int
	Leases    int
}

// add adds a violation.
func (r *Report) add(k Kind, format string, args ...any) {
	r.ByKind[k]++
	if len(r.Violations) < MaxViolations {
		r.Violations = append(r.Violations, Violation{k, fmt.Sprintf(format, args...)})
	}
}

// Total returns the number of violations.
func (r *Report) Total() (n int) {
	for _, m := range r.ByKind {
		n += m
	}
	return n
}

// Err returns nil if there are no violations. Otherwise, the error has the first few.
func (r *Report) Err() error {
	if r.Total() == 0 {
		return nil
	}
	const shown = 10
	var b strings.Builder
	fmt.Fprintf(&b, "%d violations:", r.Total())
	for _, k := range slices.Sorted(maps.Keys(r.ByKind)) {
		fmt.Fprintf(&b, " %d %s", r.ByKind[k], k)
	}
	for _, v := range r.Violations[:min(shown, len(r.Violations))] {
		fmt.Fprintf(&b, "\n  %s", v)
	}
	return fmt.Errorf("check: %s", b.String())
}

// String returns the counts as text.
func (r *Report) String() string {
	return fmt.Sprintf("%d operations (%d done, %d not applied, %d unknown, %d stale peeks), %d policy changes; "+
		"%d log entries of %d shards and the catalog with %d operations (%d applied, %d failed, %d duplicates, %d replayed), "+
		"%d revisions, %d restarts; "+
		"checked %d answers, %d intervals, %d permits and the order of operations on %d keys (%d skipped, %d took too long); "+
		"decided without the log: %s, from %d leases; %d violations",
		r.Ops, r.Done, r.NotApplied, r.Unknown, r.Stale, r.Edits,
		r.Entries, r.Shards, r.Places, r.Applied, r.Failed, r.Duplicates, r.Replayed, r.Revisions, r.Restarts,
		r.Answers, r.Intervals, r.Slots, r.Keys, r.KeysLeft, r.KeysUnsure, r.elsewhere(), r.Leases, r.Total())
}

func (r *Report) elsewhere() string {
	var list []string
	for _, source := range slices.Sorted(maps.Keys(r.Elsewhere)) {
		list = append(list, fmt.Sprintf("%s %d", source, r.Elsewhere[source]))
	}
	return cmp.Or(strings.Join(list, ", "), "none")
}
