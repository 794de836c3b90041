package catalogfsm

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// TestScenarios runs the transcripts in testdata/scenarios. Commands:
//
//	stamp DURATION               sets the timestamp of the next entries; may go back
//	init CLUSTER VERSION SHARDS
//	put NAME RATE [match=REVISION|any|none]
//	delete NAME [match=REVISION|any]
//	remove NODE
//	override POLICY KEY RATE [ttl=DURATION] [match=REVISION|any]
//	clear POLICY KEY             removes an override
//	token NAME ROLE SECRET [ttl=DURATION] [namespace=NAMESPACE]
//	revoke NAME
//	auth on|off
//	by node|root|nobody|SECRET   who asks for the next commands
//	tokens
//	expire
//	enforce enforce|shadow|off
//	sets POLICY KEY...           the limits of these keys
//	overrides POLICY
//	history POLICY
//	at POLICY REVISION           the document as of this revision
//	route SLOT...
//	list
//
// Each transcript runs twice, the second time with a restart from a snapshot after every command.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		for _, restarts := range []bool{false, true} {
			s := &scenario{m: New()}
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
				s.t = t
				if restarts {
					s.m = restart(t, s.m)
				}
				return s.run(d)
			})
		}
	})
}

type scenario struct {
	t         *testing.T
	m         *Machine
	timestamp uint64
	by        *Credential
}

func (s *scenario) run(d *datadriven.TestData) string {
	arg := func(i int) string { return d.CmdArgs[i].Key }
	var match string
	d.MaybeScanArgs(s.t, "match", &match)
	condition := Condition{IfExists: match == "any", IfMissing: match == "none"}
	if n, err := strconv.ParseUint(match, 10, 64); err == nil {
		condition.IfRevision = &n
	}
	var ttl api.Duration
	d.MaybeScanArgs(s.t, "ttl", (*time.Duration)(&ttl))
	note := Note{Author: "ann"}
	switch d.Cmd {
	case "stamp":
		by, err := time.ParseDuration(arg(0))
		testutil.Must(s.t, err)
		s.timestamp = uint64(by)
		return ""
	case "init":
		m := api.EvenSlotMap(uint32(s.number(arg(2))))
		m.Version = s.number(arg(1))
		return s.apply(Command{Init: &Init{ClusterID: arg(0), SlotMap: m}})
	case "put":
		return s.apply(Command{PutPolicy: &PutPolicy{
			Policy: testPolicy(s.t, arg(0), int(s.number(arg(1)))), Condition: condition, Note: note,
		}})
	case "delete":
		return s.apply(Command{DeletePolicy: &DeletePolicy{Name: arg(0), Condition: condition}})
	case "remove":
		return s.apply(Command{RemoveMember: &RemoveMember{ID: arg(0)}})
	case "override":
		o := api.Override{Key: arg(1), Limits: testPolicy(s.t, "p", int(s.number(arg(2)))).Limits, TTL: ttl}
		return s.apply(Command{PutOverride: &PutOverride{
			Policy: arg(0), Override: o, Condition: condition, Note: note,
		}})
	case "clear":
		cmd := &DeleteOverride{Policy: arg(0), Key: arg(1), Condition: condition, Note: note}
		return s.apply(Command{DeleteOverride: cmd})
	case "token":
		t := testToken(arg(0), api.Role(arg(1)), arg(2))
		d.MaybeScanArgs(s.t, "namespace", &t.Namespaces)
		return s.apply(Command{PutToken: &PutToken{Token: t, TTL: ttl}})
	case "by":
		switch arg(0) {
		case "node":
			s.by = nil
		case "root":
			s.by = &Credential{Root: true}
		case "nobody":
			s.by = &Credential{}
		default:
			s.by = &Credential{TokenHash: testToken("", "", arg(0)).Hash}
		}
		return ""
	case "revoke":
		return s.apply(Command{RevokeToken: &RevokeToken{Name: arg(0)}})
	case "auth":
		return s.apply(Command{SetAuth: &SetAuth{Enabled: arg(0) == "on"}})
	case "expire":
		return s.apply(Command{Expire: &Expire{}})
	case "enforce":
		return s.apply(Command{SetEnforcement: &SetEnforcement{Enforcement: arg(0), Note: note}})
	}
	return s.query(d)
}

// query runs the commands that change nothing.
func (s *scenario) query(d *datadriven.TestData) string {
	arg := func(i int) string { return d.CmdArgs[i].Key }
	switch d.Cmd {
	case "tokens":
		return s.listTokens()
	case "sets":
		return s.listSets(arg(0), d.CmdArgs[1:])
	case "overrides":
		return s.listOverrides(arg(0))
	case "history":
		return s.listHistory(arg(0))
	case "at":
		doc := s.m.View().Policy(arg(0)).DocumentAt(s.number(arg(1)))
		if doc == nil {
			return "nothing is remembered\n"
		}
		return fmt.Sprintf("%d/s\n", doc.Limits[0].Rate)
	case "route":
		var b strings.Builder
		for i := range d.CmdArgs {
			fmt.Fprintf(&b, "slot %d: shard %d\n", s.number(arg(i)), s.m.View().Route(uint16(s.number(arg(i)))))
		}
		return b.String()
	case "list":
		return s.listCatalog()
	}
	d.Fatalf(s.t, "unknown command")
	return ""
}

func (s *scenario) number(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	testutil.Must(s.t, err)
	return n
}

func (s *scenario) apply(cmd Command) string {
	cmd.By = s.by
	res := applyNext(s.t, s.m, s.timestamp, cmd)
	if res.Err != nil {
		return fmt.Sprintf("%d %v\ncatalog at revision %d\n", res.Err.Status, res.Err, res.Revision)
	}
	word := "done"
	switch {
	case res.Unchanged:
		word = "unchanged"
	case res.Created:
		word = "created"
	}
	if res.Policy != nil {
		word += fmt.Sprintf(" %s@%d", res.Policy.Name, res.Policy.Revision)
	}
	return fmt.Sprintf("%s; catalog at revision %d\n", word, res.Revision)
}

func (s *scenario) listTokens() string {
	v := s.m.View()
	now, _ := s.m.Last()
	var b strings.Builder
	fmt.Fprintf(&b, "auth: %v\n", v.AuthEnabled)
	for _, t := range v.Tokens(now) {
		fmt.Fprintf(&b, "%s: %s for %d ms\n", t.Name, t.Role, t.ExpiresInMS)
	}
	return b.String()
}

func (s *scenario) listSets(name string, keys []datadriven.CmdArg) string {
	var b strings.Builder
	for _, key := range keys {
		set, _ := s.m.View().LimitSet(name)
		if set.Overrides != nil {
			if o := set.Overrides.LimitsFor(key.Key); o != nil {
				set = o
			}
		}
		fmt.Fprintf(&b, "%s: %s@%d: %d/s\n", key.Key, set.Policy, set.Revision, set.Limits[0].Rate)
	}
	return b.String()
}

func (s *scenario) listOverrides(name string) string {
	var b strings.Builder
	v := s.m.View()
	now, _ := s.m.Last()
	first := v.Policy(name).OverrideList("", 3, now)
	page, total := first.Overrides, first.Total
	if len(page) == 3 {
		more := v.Policy(name).OverrideList(page[2].Key, 1000, now).Overrides
		page = append(page, more...)
	}
	for _, o := range page {
		fmt.Fprintf(&b, "%s@%d: %d/s", o.Key, o.Revision, o.Limits[0].Rate)
		if o.ExpiresInMS != 0 {
			fmt.Fprintf(&b, " for %d ms", o.ExpiresInMS)
		}
		b.WriteByte('\n')
	}
	next := "never"
	if n := v.NextExpiry(); n != math.MaxUint64 {
		next = time.Duration(n).String()
	}
	fmt.Fprintf(&b, "%d in all, the next expires %s\n", total, next)
	return b.String()
}

func (s *scenario) listHistory(name string) string {
	var b strings.Builder
	for _, r := range s.m.View().Policy(name).Revisions() {
		fmt.Fprintf(&b, "%d %s at %v by %s", r.Revision, r.Change, time.Duration(r.TimeNS), r.Author)
		switch {
		case r.Document != nil:
			fmt.Fprintf(&b, ": %d/s", r.Document.Limits[0].Rate)
		case r.Override != "":
			fmt.Fprintf(&b, ": %s", r.Override)
		case r.Expired > 0:
			fmt.Fprintf(&b, ": %d", r.Expired)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func (s *scenario) listCatalog() string {
	v := s.m.View()
	timestamp, index := s.m.Last()
	var b strings.Builder
	fmt.Fprintf(&b, "cluster %q, revision %d, changed at %d, slot map %d; last entry %d at %v\n",
		v.ClusterID, v.Revision, v.Index, v.SlotMapVersion(), index, time.Duration(timestamp))
	for _, p := range v.Documents() {
		set, _ := v.LimitSet(p.Name)
		fmt.Fprintf(&b, "%s@%d: %d/s\n", set.Policy, set.Revision, set.Limits[0].Rate)
	}
	if len(v.RemovedMembers) > 0 {
		fmt.Fprintf(&b, "removed: %s\n", strings.Join(v.RemovedMembers, ", "))
	}
	return b.String()
}
