package usage

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
)

func TestThePartsOfARowAreNeverNegativeAndAddUp(t *testing.T) {
	for _, tt := range []struct {
		shards []fsm.Usage
		want   [4]int64
	}{
		{[]fsm.Usage{{Used: 10, FromCredits: 3, Overage: 2}}, [4]int64{0, 3, 0, 0}},
		{[]fsm.Usage{{Used: 10, Owed: 1, Overage: 2, HasParts: true}, {Used: 5, FromCredits: 3}}, [4]int64{9, 3, 1, 2}},
		{[]fsm.Usage{{Used: 10, Overage: 2, HasParts: true}, {Used: -4, Overage: -4, HasParts: true}}, [4]int64{6, 0, 0, 0}},
		{[]fsm.Usage{{Used: 10, FromCredits: 3, Owed: 3, Overage: 4, HasParts: true}, {Used: -5}}, [4]int64{0, 3, 2, 0}},
	} {
		var got [4]int64
		l := listing{filter: &filter{}, held: map[rowID]fsm.Usage{}, visit: func(u *api.Usage) error {
			got = [4]int64{u.Included, u.FromCredits, u.Owed, u.Overage}
			return nil
		}}
		for _, u := range tt.shards {
			l.hold(u)
		}
		if err := l.visitHeld(); err != nil || got != tt.want {
			t.Errorf("%+v: got %v, %v; want %v", tt.shards, got, err, tt.want)
		}
	}
}
