package catalogfsm

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestALateChangeOfAnOverrideConflictsOnlyWithChangesOfItsOwn(t *testing.T) {
	var many []Command
	for i := range maxRevisions {
		many = append(many, deny("p", fmt.Sprint(i), 0))
	}
	remove := func(key string) Command { return Command{DeleteOverride: &DeleteOverride{Policy: "p", Key: key}} }
	removeBoth := Command{EditOverrides: &EditOverrides{Policy: "p", Delete: []api.OverrideID{{Key: "a"}, {Key: "b"}}}}
	edit := Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "p", 2)}}
	for name, c := range map[string]struct {
		key       string // a and b have overrides at first
		meanwhile []Command
		conflicts bool
	}{
		"another key was set":           {"new", []Command{deny("p", "c", 0)}, false},
		"another key was removed":       {"new", []Command{remove("b")}, false},
		"many other keys were set":      {"a", many, false},
		"the key was set":               {"new", []Command{deny("p", "new", 0)}, true},
		"the key was removed":           {"a", []Command{remove("a")}, true},
		"it was removed with others":    {"a", []Command{removeBoth}, true},
		"its removal is forgotten":      {"a", append([]Command{remove("a")}, many...), true},
		"it was set, and expired":       {"new", []Command{deny("p", "new", 1), {Expire: &Expire{}}}, true},
		"the policy was edited":         {"a", []Command{edit}, true},
		"the policy was created again":  {"a", []Command{{DeletePolicy: &DeletePolicy{Name: "p"}}, edit}, true},
		"the policy no longer is there": {"a", []Command{{DeletePolicy: &DeletePolicy{Name: "p"}}}, true},
	} {
		m := catalogWith(t, denials("a", "b"))
		late := &PutOverride{
			Policy: "p", Override: api.Override{Key: c.key, Action: api.ActionAllow},
			Condition: Condition{IfRevision: new(m.View().Revision), IgnoreOthers: true},
		}
		for _, cmd := range c.meanwhile {
			testutil.Equal(t, name, applyNext(t, m, m.timestamp+1, cmd).Err, nil)
		}
		problem := applyNext(t, restart(t, m), 0, Command{PutOverride: late}).Err
		if (problem != nil) != c.conflicts || problem != nil && problem.Code != api.RevisionConflict {
			t.Errorf("%s: got %v, want a conflict: %v", name, problem, c.conflicts)
		}
	}
}
