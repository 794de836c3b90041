package catalogfsm

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAPolicyHasMovedForAsLongAsItsFormerShardsHaveAnswers(t *testing.T) {
	put := func(rate int, hasPool bool) Command {
		p := testPolicy(t, "api", rate)
		if hasPool {
			p.Pool = testPolicy(t, "api", rate).Limits
			p.Pool[0].Name = "pool"
		}
		return Command{PutPolicy: &PutPolicy{Policy: p}}
	}
	remove := Command{DeletePolicy: &DeletePolicy{Name: "api"}}
	for name, tc := range map[string]struct {
		commands []Command
		want     bool
	}{
		"created with a pool":       {[]Command{put(1, true)}, false},
		"a larger pool":             {[]Command{put(1, true), put(2, true)}, false},
		"deleted without a pool":    {[]Command{put(1, false), remove}, false},
		"back with the same pool":   {[]Command{put(1, true), remove, put(1, true)}, false},
		"gains a pool":              {[]Command{put(1, false), put(1, true)}, true},
		"loses its pool":            {[]Command{put(1, true), put(1, false), put(2, false)}, true},
		"deleted with a pool":       {[]Command{put(1, true), remove}, true},
		"back with a pool it lacks": {[]Command{put(1, false), remove, put(1, true)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			const at = 1e9
			m := New()
			applyNext(t, m, 0, Command{Init: &Init{
				ClusterID: "c", SlotMap: api.EvenSlotMap(3), Format: header.Newest, Secret: make([]byte, 16),
			}})
			for _, cmd := range tc.commands {
				applyNext(t, m, at, cmd)
			}
			v := restart(t, m).View()
			for _, name := range []string{"api", api.Anonymous("api")} {
				testutil.Equal(t, name, v.HasMoved(name, func() uint64 { return at + retries.SessionWindow - 1 }), tc.want)
				testutil.Equal(t, name+", later", v.HasMoved(name, func() uint64 { return at + retries.SessionWindow }), false)
			}
		})
	}
}
