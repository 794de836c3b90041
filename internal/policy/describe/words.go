// Package describe formats events, limits and numbers as text, so that all messages use the same wording.
package describe

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// And joins names: "n1, n2 and n3".
func And[S ~string](names []S) string { return join(names, " and ") }

// Or joins alternatives: "read, write or admin".
func Or[S ~string](names []S) string { return join(names, " or ") }

func join[S ~string](names []S, beforeLast string) (text string) {
	for i, name := range names {
		switch i {
		case 0:
		case len(names) - 1:
			text += beforeLast
		default:
			text += ", "
		}
		text += string(name)
	}
	return text
}

// ShardName returns "the catalog" or a name such as "shard 3".
func ShardName(id uint32) string {
	if id == 0 {
		return "the catalog"
	}
	return fmt.Sprintf("shard %d", id)
}

// ShardID formats a shard's id the way users write it on the command line.
func ShardID(id uint32) string {
	if id == 0 {
		return "catalog"
	}
	return fmt.Sprint(id)
}

// DurationMS formats a duration with at most two units, such as "14d 9h". Below a minute it is exact, such as
// "1.5s". From ten years on, it has only years. It counts in milliseconds, because a [time.Duration] ends at 292 years.
func DurationMS(ms int64) string {
	const second, minute, hour, day = 1000, 60_000, 3_600_000, 86_400_000
	const year = 365 * day
	var step int64
	switch {
	case ms >= wire.MaxSpan.Millis():
		return "more than 584 years"
	case ms >= 10*year:
		return fmt.Sprintf("about %d years", min(584, (ms+year/2)/year))
	case ms < minute:
		return wire.SpanOfMillis(ms).Duration().String()
	case ms < hour:
		step = second
	case ms < day:
		step = minute
	default:
		step = hour
	}
	ms = (ms + step/2) / step * step
	var parts []string
	for _, u := range []struct {
		name string
		size int64
	}{{"d", day}, {"h", hour}, {"m", minute}, {"s", second}} {
		if n := ms / u.size; n > 0 {
			parts = append(parts, fmt.Sprintf("%d%s", n, u.name))
		}
		ms %= u.size
	}
	return strings.Join(parts, " ")
}

// Plural returns one if n is 1, and several otherwise.
func Plural(n int, one, several string) string {
	if n == 1 {
		return one
	}
	return several
}

// Count returns a text such as "1 policy" or "3 policies".
func Count(n int, one, several string) string { return fmt.Sprint(n, " ", Plural(n, one, several)) }

// Event describes an event in one line.
func Event(e api.Event) (what string) {
	switch e.Type {
	case api.EventLeader:
		var shard uint32
		if e.Shard != nil {
			shard = *e.Shard
		}
		what = ShardName(shard) + " has no leader"
		if e.Node != "" {
			what = fmt.Sprintf("%s leads %s, term %d", e.Node, ShardName(shard), e.Term)
		}
	case api.EventPolicy:
		what = fmt.Sprintf("%s %s, revision %d", e.Policy, e.Change, e.Revision)
		if id := (api.OverrideID{Key: e.Override, Network: e.Network}).String(); id != "" {
			what = fmt.Sprintf("%s %s %s, revision %d", e.Policy, e.Change, id, e.Revision)
		}
	case api.EventEnforcement:
		what = fmt.Sprintf("%s for the whole cluster, revision %d", e.Change, e.Revision)
	case api.EventDrain:
		what = e.Node + " is draining"
		if e.Change == api.DrainEnded {
			what = e.Node + " is no longer draining"
		}
	case api.EventMember:
		what = e.Node + " " + e.Change
	case api.EventRepair:
		what = "auto-repair is moving the replicas of " + e.Node + " to other nodes"
		if e.Change == api.RepairReplace {
			what = "auto-repair is replacing " + e.Node + " with an empty node"
		}
	case api.EventWarning:
		what = fmt.Sprintf("%s has used %s (policy %s, limit %s)",
			cmp.Or(e.Key, "the pool"), Amounts(e.Unit, e.Used, e.Limit), e.Policy, e.LimitName)
		if e.Threshold != "" {
			what += " and has reached " + e.Threshold
		}
	case api.EventGap:
		what = "events may be missing here"
	case api.EventSlow:
		what = "events are missing here, because this reader was too slow"
	}
	return what
}

// DenialGaps says what a search for denials may have missed.
func DenialGaps(l api.DenialList) (list []string) {
	for _, reason := range l.Incomplete {
		list = append(list, "Incomplete: "+reason)
	}
	return list
}

// DroppedDenials says which denials the nodes have dropped to stay within their limits.
func DroppedDenials(l api.DenialList) (list []string) {
	if l.Unrecorded > 0 {
		list = append(list, fmt.Sprintf(
			"During floods or disk errors, %d denials were counted but not recorded.", l.Unrecorded))
	}
	if !l.DeletedBefore.IsZero() {
		list = append(list, fmt.Sprintf("Records before %s UTC were deleted to make room; see --denials-size.",
			l.DeletedBefore.UTC().Format(time.DateTime)))
	}
	return list
}

// Amounts returns a text such as "5 tokens" or "5 of 20 tokens". Costs are whole numbers, so people count
// money in millionths. Those are converted: 1500000 microdollars become "1.50 dollars". Units are plural,
// so they are left out after a 1.
func Amounts(unit string, amounts ...int64) string {
	whole, micro := strings.CutPrefix(unit, "micro")
	if !micro && amounts[len(amounts)-1] == 1 {
		whole = ""
	}
	var numbers []string
	for _, n := range amounts {
		text := fmt.Sprint(n)
		if micro { // at least two decimals, and more if needed
			text = fmt.Sprintf("%d.%02d", n/1e6, n%1e6/1e4) + strings.TrimRight(fmt.Sprintf("%04d", n%1e4), "0")
		}
		numbers = append(numbers, text)
	}
	return strings.TrimSpace(strings.Join(numbers, " of ") + " " + whole)
}

// maxNames is how many names a message lists.
const maxNames = 10

// Some joins the first names of a list, and counts the others.
func Some(names []string) string {
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}
