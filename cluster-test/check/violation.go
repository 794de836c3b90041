package check

import (
	"fmt"
	"strings"
)

// Kind is a kind of violation.
type Kind string

// The kinds of violations.
const (
	ReplicasDiffer   Kind = "replicas-differ"   // two replicas applied different entries at the same index
	IndexesGoBack    Kind = "indexes-go-back"   // one process applied an index twice, or out of order
	TermsGoBack      Kind = "terms-go-back"     // a later entry has a lower term
	OracleDisagrees  Kind = "oracle-disagrees"  // an entry or its replies don't follow the documentation
	UnknownLimits    Kind = "unknown-limits"    // a shard's log has limits that the catalog never had
	LostCharge       Kind = "lost-charge"       // an answer names a place that is in no log
	LostReset        Kind = "lost-reset"        // an answered reset, unblock or import is in no log
	LostEdit         Kind = "lost-edit"         // an answered edit is not in the catalog's log
	WrongPlace       Kind = "wrong-place"       // an answer names the place of another operation
	OnePlaceTwice    Kind = "one-place-twice"   // two requests were told the same place
	SplitKey         Kind = "split-key"         // two shards have decided the same key
	WrongAnswer      Kind = "wrong-answer"      // the log gives another answer at that place
	OrderInverted    Kind = "order-inverted"    // an operation comes after a later one in the log
	TimeWentBack     Kind = "time-went-back"    // cluster time went back
	TimeRanAhead     Kind = "time-ran-ahead"    // cluster time ran faster than real time
	Unrequested      Kind = "unrequested"       // no request explains an applied operation
	AppliedAnyway    Kind = "applied-anyway"    // the caller was told that nothing was applied, but it was
	DoubleCharge     Kind = "double-charge"     // a request was charged twice
	OverAdmitted     Kind = "over-admitted"     // a limit admitted too much
	OverSpent        Kind = "over-spent"        // more was spent from a lease than it had, or after its end
	StaleDenial      Kind = "stale-denial"      // a denial was repeated for longer than its wait or its policy allows
	Starved          Kind = "starved"           // a caller was rejected because of what others use
	WrongSource      Kind = "wrong-source"      // the policy doesn't allow how a take was decided
	WrongUsage       Kind = "wrong-usage"       // a listing differs from what callers were served
	WrongCredits     Kind = "wrong-credits"     // grants, balances and usage don't add up
	EditsInverted    Kind = "edits-inverted"    // a later edit has an earlier revision
	MalformedHistory Kind = "malformed-history" // the record of an operation makes no sense
)

// Violation is something that a correct store can't do.
type Violation struct {
	Kind Kind
	Text string
}

// Violations is the result of a check.
type Violations []Violation

func (vs *Violations) add(k Kind, format string, args ...any) {
	*vs = append(*vs, Violation{k, fmt.Sprintf(format, args...)})
}

// String lists all violations.
func (vs Violations) String() string {
	var text strings.Builder
	for _, v := range vs {
		fmt.Fprintf(&text, "%s: %s\n", v.Kind, v.Text)
	}
	return text.String()
}

// Err returns nil if there are no violations. Otherwise, the error has the first few, and one of each kind.
func (vs Violations) Err() error {
	if len(vs) == 0 {
		return nil
	}
	const shown = 10
	var first strings.Builder
	counts := map[Kind]int{}
	for i, v := range vs {
		counts[v.Kind]++
		if i < shown || counts[v.Kind] == 1 {
			fmt.Fprintf(&first, "\n  %s: %s", v.Kind, v.Text)
		}
	}
	return fmt.Errorf("violations: %v%s", counts, &first)
}
