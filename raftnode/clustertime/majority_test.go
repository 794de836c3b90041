package clustertime

import "testing"

func TestTheTimeOfDayFollowsTheMajorityOfClocks(t *testing.T) {
	for name, c := range map[string]struct {
		clocks  []int64
		members int
		want    int64 // the current time is 100
	}{
		"one node":                        {[]int64{7}, 1, 7},
		"two nodes agree":                 {[]int64{110, 120}, 2, 110},
		"two nodes disagree":              {[]int64{100, 900}, 2, 100},
		"one of two was heard":            {[]int64{900}, 2, 100},
		"three nodes, one ahead":          {[]int64{900, 101, 102}, 3, 102},
		"three nodes, one behind":         {[]int64{1, 101, 102}, 3, 101},
		"two of three, one ahead":         {[]int64{900, 100}, 3, 100},
		"two of three, one behind":        {[]int64{100, 1}, 3, 100},
		"two of three, both ahead":        {[]int64{900, 800}, 3, 800},
		"one of three was heard":          {[]int64{900}, 3, 100},
		"four nodes, two ahead":           {[]int64{900, 900, 101, 99}, 4, 101},
		"four nodes, three behind":        {[]int64{1, 2, 3, 101}, 4, 3},
		"five nodes, three were heard":    {[]int64{900, 1, 100}, 5, 100},
		"three nodes, and none was heard": {nil, 3, 100},
	} {
		if got := MajorityTime(100, c.clocks, c.members); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
