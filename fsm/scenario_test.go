package fsm

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/wire"
)

// TestScenarios runs the transcripts in testdata/scenarios. Each runs twice, the second time with a restart from
// a snapshot after every command. -rewrite updates the results. Commands:
//
//	policy NAME REVISION [shadow|off] [max_keys=N] [lease_ttl=DURATION] [zone=NAME] [block_for=DURATION,...] [allow|deny]
//	    Lines: LIMIT RATE PER BURST [fixed|first-use|sliding|concurrency] [warn=PERCENT,...] [shadow]
//	    [credits] [keep] [headroom=PERCENT].
//	    The last limit may be named pool.
//	    PER is 0s for a month. A policy without lines is unknown.
//	KIND POLICY KEY [COST] [LIMIT:COST]... [id=ID] [wait=DURATION] [overdraw]
//	    [hold=N] [ttl=DURATION] [need=N] [cancel-on-expiry] [priority] [also=POLICY/KEY]...
//	    [receipt=NAME] [grant=ID] [expires=DURATION] [keep-usage]
//	    A take saves its receipts under a name, and a refund sends them. A grant expires that long after 1970.
//	    An operation, such as take or commit; see [wire.Kind.String]. The default ttl is a minute.
//	batch [atomic] [caller=N] [session=ID:SEQ:ACKED]   lines: operations
//	credits POLICY           lists the grants and the usage
//	stale OPERATION          without the log
//	advance DURATION         cluster time; may be negative
//	clock DATE TIME          sets the time of day, in UTC
//	own VERSION FROM-TO...   slots
//	tick                     an entry without operations
//	stats                    the counts that are not 0
//	new [FORMAT]             a new machine with all slots, at time 0
//	format FORMAT            raises the format
//
// A result shows the status, policy@revision, and for each limit tokens/burst, the wait before a
// retry and the wait until it is full. The binding limit has a *. Warnings follow the results.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		for _, restart := range []bool{false, true} {
			s := &scenario{rig: newRig(t), sets: map[string]*policy.Set{}, receipts: map[string]wire.Receipt{}}
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
				s.t = t
				if restart {
					defer s.restart()
				}
				return s.run(strings.Fields(d.FullCmd()), d.Input)
			})
		}
	})
}

type scenario struct {
	*rig
	now      time.Duration
	sets     map[string]*policy.Set
	receipts map[string]wire.Receipt // by name and policy
}

func (s *scenario) run(words []string, input string) string {
	switch args := words[1:]; words[0] {
	case "new":
		format := header.Newest
		if len(args) > 0 {
			format = uint8(number(args[0]))
		}
		*s.rig, s.now = rig{t: s.t, m: New(testShard, Options{})}, 0
		s.apply(ownAllSlots(format))
	case "format":
		s.apply(ownAllSlots(uint8(number(args[0]))))
	case "policy":
		s.sets[args[0]] = parseSet(args, input)
	case "batch":
		return s.batch(args, input)
	case "credits":
		return s.formatCredits(s.sets[args[0]])
	case "stale":
		return formatReply(decodeReply(s.m.StalePeek(s.parseOp(args))))
	case "advance":
		s.now += duration(args[0])
		return fmt.Sprintf("now %v\n", s.now)
	case "clock":
		s.apply(EncodeClock(uint64(s.now), must(time.Parse(time.DateTime, args[0]+" "+args[1])).UnixNano()))
	case "own":
		var ranges []api.SlotRange
		for _, arg := range args[1:] {
			from, to, _ := strings.Cut(arg, "-")
			ranges = append(ranges, api.SlotRange{From: uint16(number(from)), To: uint16(number(to)), Shard: testShard})
		}
		s.apply(EncodeSlots(uint64(s.now), uint64(number(args[0])), ranges))
	case "tick":
		s.apply(EncodeTick(uint64(s.now)))
	case "stats":
		return formatStats(s.m.Stats())
	default:
		return s.batch(nil, strings.Join(words, " "))
	}
	return ""
}

func number(s string) int64           { return must(strconv.ParseInt(s, 10, 64)) }
func duration(s string) time.Duration { return must(time.ParseDuration(s)) }

// lookUp panics on a typo, which -rewrite would otherwise record.
func lookUp[T any](options map[string]T, name string) T {
	v, ok := options[name]
	if !ok {
		panic("unknown option " + name)
	}
	return v
}

func parseSet(args []string, limits string) *policy.Set {
	info := wire.LimitSet{Policy: args[0], Revision: uint64(number(args[1]))}
	for _, option := range args[2:] {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "max_keys":
			info.MaxKeys = number(value)
		case "lease_ttl":
			info.Mode, info.LeaseTTLMS = wire.ModeLeased, duration(value).Milliseconds()
		case "block_for":
			for d := range strings.SplitSeq(value, ",") {
				info.BlockForMS = append(info.BlockForMS, duration(d).Milliseconds())
			}
		case "allow":
			info.Action, info.Enforcement = wire.Allow, wire.EnforceOff
		case "deny":
			info.Action = wire.Deny
		case "zone":
			info.Zone = must(policydoc.ZoneRules(value, zoneRulesFrom))
		default:
			byName := map[string]wire.Enforcement{"shadow": wire.EnforceShadow, "off": wire.EnforceOff}
			info.Enforcement = lookUp(byName, name)
		}
	}
	algorithms := map[string]wire.Algorithm{
		"fixed": wire.FixedWindow, "sliding": wire.SlidingWindow, "concurrency": wire.Concurrency,
		"first-use": wire.FirstUseWindow,
	}
	for line := range strings.Lines(limits) {
		f := strings.Fields(line)
		l := wire.Limit{Name: f[0], Rate: number(f[1]), PerNS: int64(duration(f[2])), Burst: number(f[3])}
		for _, option := range f[4:] {
			switch name, value, _ := strings.Cut(option, "="); name {
			case "warn":
				percents := strings.Split(value, ",")
				l.WarnAt = uint8(number(percents[0]))
				for i, p := range percents[1:] {
					l.MoreWarnAt[i] = uint8(number(p))
				}
			case "headroom":
				l.Headroom = uint8(number(value))
			case "shadow":
				l.Shadow = true
			case "credits":
				l.Credits = true
			case "keep":
				l.Keep = 12
			default:
				l.Algorithm = lookUp(algorithms, option)
			}
		}
		info.Limits = append(info.Limits, l)
		if l.Name == "pool" {
			info.PoolLimits = 1
		}
	}
	return policy.NewSet(info)
}

func (s *scenario) parseOp(words []string) (wire.Op, *policy.Set) {
	op, set := wire.Op{Key: words[2]}, s.sets[words[1]]
	for ; op.Kind.String() != words[0]; op.Kind++ {
		if op.Kind > wire.VoidCredits {
			s.t.Fatalf("unknown command %s", words[0])
		}
	}
	if op.Kind.MovesTokensOfKey() {
		op.Cost = 1
	}
	op.Grant, op.WantsReceipt = new(wire.Grant), set.CreditLimit() >= 0
	hold, holdNumber, costs := &wire.HoldArgs{TTLMS: 60_000, Need: 1}, 0, map[string]int64{}
	for _, option := range words[3:] {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "id":
			op.RequestID = value
		case "wait":
			op.MaxWaitMS = duration(value).Milliseconds()
		case "also": // see batch
			op.WantsReceipt = true
		case "priority":
			op.Priority = true
		case "keep-usage":
			op.KeepUsage = true
		case "grant":
			op.Grant.ID = value
		case "expires":
			op.Grant.ExpiresAt = int64(duration(value).Seconds())
		case "receipt":
			op.WantsReceipt = true
			if op.Kind == wire.Refund {
				op.Receipt = lookUp(s.receipts, value+set.Policy)
			}
		case "overdraw":
			op.Overdraw = true
		case "hold":
			holdNumber = int(number(value))
		case "ttl":
			hold.TTLMS = duration(value).Milliseconds()
		case "need":
			hold.Need = number(value)
		case "cancel-on-expiry":
			hold.CancelOnExpiry = true
		default:
			if limit, cost, ok := strings.Cut(option, ":"); ok {
				costs[limit] = number(cost)
			} else {
				op.Cost = number(option)
			}
		}
	}
	// The encoding leaves out the fields that the kind doesn't have.
	hold.ID = holdID(op.Key, holdNumber).WithSlot(set.Slot(op.Key))
	op.Hold, op.Costs, op.Grant.Amount = hold, wire.NewCosts(costs), op.Cost
	return op, set
}

func (s *scenario) batch(options []string, lines string) string {
	b := new(wire.Batch)
	for _, option := range options {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "atomic":
			b.Atomic = true
		case "caller":
			b.CallerID = uint64(number(value))
		case "session":
			f := strings.Split(value, ":")
			b.Session = wire.Session{ID: [16]byte{f[0][0]}, Seq: uint64(number(f[1])), Acked: uint64(number(f[2]))}
		default:
			s.t.Fatalf("unknown option %s", name)
		}
	}
	var sets []*policy.Set
	var receiptNames []string
	for line := range strings.Lines(lines) {
		words := strings.Fields(line)
		budgets := append([]string{words[1] + "/" + words[2]}, valuesOf(words, "also=")...)
		for i, budget := range budgets {
			words[1], words[2], _ = strings.Cut(budget, "/")
			op, set := s.parseOp(words)
			if len(budgets) > 1 {
				op.Budget = wire.Budget{Index: uint8(i), Count: uint8(len(budgets))}
			}
			op.PolicyIndex, sets = len(sets), append(sets, set)
			receiptNames = append(receiptNames, strings.Join(valuesOf(words, "receipt="), "")+set.Policy)
			b.Add(op)
		}
	}
	results, reply := s.applyBatch(uint64(s.now), b, sets...)
	for i, r := range results {
		if r.Receipt != "" {
			s.receipts[receiptNames[i]] = r.Receipt
		}
	}
	out := formatReply(results, reply)
	for _, e := range s.last.Events {
		out += fmt.Sprintf("warning: key %q, limit %s, used %d of %d", e.Key, e.LimitName, e.Used, e.Limit)
		out += textIf(e.Threshold == "100%", ", which counts as 100%") + "\n"
	}
	return out
}

func valuesOf(words []string, prefix string) (values []string) {
	for _, word := range words {
		if value, ok := strings.CutPrefix(word, prefix); ok {
			values = append(values, value)
		}
	}
	return values
}

func (s *scenario) formatCredits(set *policy.Set) string {
	var lines []string
	for stripe := range UsageStripes {
		list := s.m.ReadCredits(set, "", uint64(s.now), stripe)
		for _, g := range list.Grants {
			lines = append(lines, formatGrant(g))
		}
		if list.Debt > 0 {
			lines = append(lines, fmt.Sprint("debt ", list.Debt))
		}
	}
	reader := s.m.ReadUsage(set, "", uint64(s.now))
	for rows, ok := reader.Next(); ok; rows, ok = reader.Next() {
		for _, u := range rows {
			lines = append(lines, fmt.Sprintf("usage of %s %s from %v: %d, from credits %d",
				u.Key, u.LimitName, time.Duration(u.Start), u.Used, u.FromCredits))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func formatGrant(g api.Grant) string {
	return fmt.Sprintf("grant %s: %d left, %d spent, %d expired, %d voided", g.ID, g.Remaining, g.Spent, g.Expired, g.Voided)
}

func formatReply(results []wire.Result, reply *wire.Reply) (out string) {
	out = textIf(reply.Replayed, "replayed\n")
	for _, r := range results {
		out += formatStatus(&r)
		if r.Status.HasLimits() {
			out += formatLimits(&r, &reply.Sets[r.SetIndex])
		}
		out += textIf(r.WaitUS > 0, "  after "+formatMicros(r.WaitUS)) + textIf(r.Shadowed, "  shadowed")
		out += textIf(r.Credits > 0, fmt.Sprint("  credits ", r.Credits))
		out += textIf(r.Duplicate, "  duplicate")
		if c := r.Commit; r.OwnCommit {
			out += fmt.Sprintf(" of %d.%d at %v", c.Index, c.Offset, time.Duration(c.TimeNS))
		}
		out += "\n"
	}
	return out
}

func formatStatus(r *wire.Result) string {
	switch r.Status {
	case wire.StatusError:
		return fmt.Sprintf("%s: %s", r.Code, r.Detail)
	case wire.StatusSettled:
		return fmt.Sprintf("committed %d, refunded %d, charged %d", r.Hold.Committed, r.Hold.Refunded, r.Hold.Charged)
	case wire.StatusGrant:
		return formatGrant(r.Grant.API(""))
	case wire.StatusLeased:
		return fmt.Sprint("leased ", r.Hold.Granted)
	case wire.StatusRefunded:
		return fmt.Sprint("refunded ", r.Refunded)
	}
	return map[wire.Status]string{
		wire.StatusAllowed: "allowed", wire.StatusDenied: "denied", wire.StatusState: "state",
		wire.StatusReset: "reset", wire.StatusHeld: "held", wire.StatusReleased: "released",
		wire.StatusRenewed: "renewed",
	}[r.Status]
}

func formatLimits(r *wire.Result, set *wire.LimitSet) string {
	out := fmt.Sprintf(" %s@%d", set.Policy, set.Revision)
	for i, v := range r.Limits {
		mark := textIf(i == r.BindingIndex && len(r.Limits) > 1, "*")
		out += fmt.Sprintf("  %s%s %d/%d", set.Limits[i].Name, mark, v.Remaining, set.Limits[i].Burst)
		out += textIf(v.RetryAfterUS > 0, " retry "+formatMicros(v.RetryAfterUS))
		out += textIf(v.ResetAfterUS > 0, " full "+formatMicros(v.ResetAfterUS))
	}
	out += textIf(set.Source == wire.FromOverflow, "  overflow")
	out += textIf(set.SourceName() == api.SourceOverride, "  override")
	return out + textIf(set.Zone != nil || set.MaxKeys != 0, "  with a zone or max_keys, which no reply should have")
}

func formatStats(st Stats) string {
	out := fmt.Sprint("time ", time.Duration(st.Timestamp))
	names := []string{"buckets", "sets", "ids", "sessions", "holds", "settled", "leases", "leased tokens"}
	counts := []int{st.Buckets, st.Sets, st.RequestIDs, st.Sessions, st.Holds, st.SettledHolds, st.Leases}
	for i, n := range append(counts, int(st.LeasedTokens)) {
		out += textIf(n != 0, fmt.Sprintf(", %s %d", names[i], n))
	}
	return out
}

func formatMicros(us uint64) string {
	if us > math.MaxInt64/1000 {
		return "centuries"
	}
	return (time.Duration(us) * time.Microsecond).String()
}

func textIf(cond bool, text string) string {
	if cond {
		return text
	}
	return ""
}
