package fsm

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// TestScenarios runs the transcripts in testdata/scenarios. Commands:
//
//	new                                  a new machine with all slots, at time 0
//	policy NAME REVISION                 lines: LIMIT RATE PER BURST [fixed|sliding|slots] [warn=PERCENT]
//	                                     REVISION may go back. The last limit may be named pool
//	advance DURATION                     of cluster time; may be negative
//	take|peek|refund|reset POLICY KEY [COST] [id=ID]
//	reserve|acquire|lease POLICY KEY [COST] [hold=N]   the hold lasts a minute
//	settle|cancel|release POLICY KEY [COST] [hold=N]
//	batch [atomic] [session=ID:SEQ:ACKED]   lines: operations as above
//	peek-stale POLICY KEY
//	own VERSION FROM-TO...
//	tick [N]
//	restart                              snapshot, and restore into a new machine
//	stats
//	holds                                statistics of holds
//
// A result shows the status, policy@revision, and for each limit tokens/burst, the wait before a
// retry and the wait until it is full. The binding limit has a *. Warnings follow the results.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		s := &scenario{rig: newRig(t), sets: map[string]*policy.Set{}}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			return s.run(d)
		})
	})
}

var algorithmsByName = map[string]wire.Algorithm{"fixed": wire.FixedWindow, "sliding": wire.SlidingWindow, "slots": wire.Concurrency}

// defaultOps contains the operation for each command, before its arguments are applied.
var defaultOps = map[string]wire.Op{
	"take":       {Kind: wire.Take, Cost: 1},
	"peek":       {Kind: wire.Peek},
	"peek-stale": {Kind: wire.Peek},
	"refund":     {Kind: wire.Refund, Cost: 1},
	"reset":      {Kind: wire.Reset},
	"reserve":    {Kind: wire.Reserve, Cost: 1},
	"acquire":    {Kind: wire.Acquire, Cost: 1},
	"lease":      {Kind: wire.Lease, Cost: 1},
	"settle":     {Kind: wire.Settle},
	"cancel":     {Kind: wire.Cancel},
	"release":    {Kind: wire.Release},
}

type scenario struct {
	*rig
	now  time.Duration
	sets map[string]*policy.Set
}

func (s *scenario) run(d *datadriven.TestData) string {
	switch d.Cmd {
	case "new":
		s.rig, s.now = newRig(s.t), 0
	case "policy":
		return s.policy(d)
	case "advance":
		by, err := time.ParseDuration(d.CmdArgs[0].Key)
		if err != nil {
			d.Fatalf(s.t, "%v", err)
		}
		s.now += by
		return fmt.Sprintf("now %v\n", s.now)
	case "batch":
		return s.batch(d, d.Input, d.HasArg("atomic"))
	case "peek-stale":
		op, set := s.op(d, d.FullCmd())
		res, reply := decodeReply(s.t, s.m.StalePeek(op, set))
		return formatResult(&res[0], reply)
	case "own":
		version, _ := strconv.ParseUint(d.CmdArgs[0].Key, 10, 64)
		var ranges []api.SlotRange
		for _, a := range d.CmdArgs[1:] {
			r := api.SlotRange{Shard: testShard}
			if _, err := fmt.Sscanf(a.Key, "%d-%d", &r.From, &r.To); err != nil {
				d.Fatalf(s.t, "%v", err)
			}
			ranges = append(ranges, r)
		}
		s.apply(EncodeOwn(uint64(s.now), version, ranges))
	case "tick":
		n := 1
		if len(d.CmdArgs) > 0 {
			n, _ = strconv.Atoi(d.CmdArgs[0].Key)
		}
		for range n {
			s.apply(EncodeTick(uint64(s.now)))
		}
	case "restart":
		s.restart()
	case "stats":
		st := s.m.Stats()
		return fmt.Sprintf("buckets %d, sets %d, ids %d, sessions %d, dropped %d, time %v\n",
			st.Buckets, st.Sets, st.DedupIDs, st.Sessions, st.Dropped, time.Duration(st.Stamp))
	case "holds":
		st := s.m.Stats()
		return fmt.Sprintf("live %d, settled %d, leases %d, leased tokens %d\n", st.Holds, st.Settled, st.Leases, st.Leased)
	default:
		return s.batch(d, d.FullCmd(), false)
	}
	return ""
}

func (s *scenario) policy(d *datadriven.TestData) string {
	revision, err := strconv.ParseUint(d.CmdArgs[1].Key, 10, 64)
	if err != nil {
		d.Fatalf(s.t, "%v", err)
	}
	info := wire.SetInfo{Policy: d.CmdArgs[0].Key, Revision: revision}
	for line := range strings.Lines(d.Input) { // none: the policy is unknown
		var l wire.LimitInfo
		var per string
		if _, err := fmt.Sscan(line, &l.Name, &l.Rate, &per, &l.Burst); err != nil {
			d.Fatalf(s.t, "%q: %v", line, err)
		}
		p, err := time.ParseDuration(per)
		if err != nil {
			d.Fatalf(s.t, "%v", err)
		}
		l.PerNS = int64(p)
		for _, option := range strings.Fields(line)[4:] {
			if algorithm, ok := algorithmsByName[option]; ok {
				l.Algorithm = algorithm
			} else if _, err := fmt.Sscanf(option, "warn=%d", &l.WarnAt); err != nil {
				d.Fatalf(s.t, "%q: %v", option, err)
			}
		}
		info.Limits = append(info.Limits, l)
		if l.Name == "pool" {
			info.Pool = 1
		}
	}
	s.sets[info.Policy] = policy.NewSet(info)
	return ""
}

func (s *scenario) op(d *datadriven.TestData, line string) (wire.Op, *policy.Set) {
	f := strings.Fields(line)
	op, ok := defaultOps[f[0]]
	if !ok {
		d.Fatalf(s.t, "unknown command %s", f[0])
	}
	set := s.sets[f[1]]
	if set == nil {
		d.Fatalf(s.t, "no policy %s", f[1])
	}
	op.Key = f[2]
	var holdNumber byte
	for _, a := range f[3:] {
		if id, ok := strings.CutPrefix(a, "id="); ok {
			op.RequestID = id
		} else if cost, err := strconv.ParseInt(a, 10, 64); err == nil {
			op.Cost = cost
		} else if _, err := fmt.Sscanf(a, "hold=%d", &holdNumber); err != nil {
			d.Fatalf(s.t, "%q: %v", a, err)
		}
	}
	switch id := holdID(op.Key, holdNumber).WithSlot(set.Slot(op.Key)); {
	case op.Kind == wire.Lease:
		op.Hold = &wire.Hold{ID: id, TTLMS: 60_000, Need: 1}
	case op.Kind.MakesHold():
		op.Hold = &wire.Hold{ID: id, TTLMS: 60_000}
	case op.Kind.ActsOnHold():
		op.Hold, op.Key = &wire.Hold{ID: id}, ""
	}
	return op, set
}

func (s *scenario) batch(d *datadriven.TestData, lines string, atomic bool) string {
	b := &wire.Batch{Atomic: atomic}
	var sets []*policy.Set
	for _, line := range strings.Split(strings.TrimSpace(lines), "\n") {
		op, set := s.op(d, line)
		op.Policy = len(sets)
		sets = append(sets, set)
		b.Add(op)
	}
	if d.HasArg("session") {
		var v string
		d.ScanArgs(s.t, "session", &v)
		f := strings.Split(v, ":")
		copy(b.Session.ID[:], f[0])
		b.Session.Seq, _ = strconv.ParseUint(f[1], 10, 64)
		b.Session.Acked, _ = strconv.ParseUint(f[2], 10, 64)
	}
	results, reply := s.applyBatch(uint64(s.now), b, sets...)
	var out strings.Builder
	if reply.Replayed {
		out.WriteString("replayed\n")
	}
	for i := range results {
		out.WriteString(formatResult(&results[i], reply))
	}
	for _, e := range s.last.Events {
		fmt.Fprintf(&out, "warning: key %q, limit %s, used %d of %d\n", e.Key, e.LimitName, e.Used, e.Limit)
	}
	return out.String()
}

func formatResult(r *wire.Result, reply *wire.Reply) string {
	var out strings.Builder
	switch r.Status {
	case wire.StatusError:
		return fmt.Sprintf("%s: %s\n", r.Code, r.Detail)
	case wire.StatusReset, wire.StatusReleased:
		return statusNames[r.Status] + "\n"
	case wire.StatusSettled:
		return fmt.Sprintf("committed %d, refunded %d, charged %d\n", r.Hold.Committed, r.Hold.Refunded, r.Hold.Charged)
	case wire.StatusLeased:
		fmt.Fprintf(&out, "leased %d", r.Hold.Granted)
	case wire.StatusRefunded:
		fmt.Fprintf(&out, "refunded %d", r.Refunded)
	default:
		out.WriteString(statusNames[r.Status])
	}
	set := reply.Sets[r.Set]
	fmt.Fprintf(&out, " %s@%d", set.Policy, set.Revision)
	for i, v := range r.Limits {
		mark := ""
		if i == r.Binding && len(r.Limits) > 1 {
			mark = "*"
		}
		fmt.Fprintf(&out, "  %s%s %d/%d", set.Limits[i].Name, mark, v.Remaining, set.Limits[i].Burst)
		if v.RetryAfterUS > 0 {
			fmt.Fprintf(&out, " retry %s", formatMicros(v.RetryAfterUS))
		}
		if v.ResetAfterUS > 0 {
			fmt.Fprintf(&out, " full %s", formatMicros(v.ResetAfterUS))
		}
	}
	if r.Duplicate {
		fmt.Fprintf(&out, "  duplicate of %d.%d at %v", r.Commit.Index, r.Commit.Offset, time.Duration(r.Commit.TimeNS))
	}
	out.WriteString("\n")
	return out.String()
}

// formatMicros formats microseconds as a duration.
func formatMicros(us uint64) string {
	if us > math.MaxInt64/1000 {
		return "centuries"
	}
	return (time.Duration(us) * time.Microsecond).String()
}
