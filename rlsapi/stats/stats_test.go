package stats

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestFlushSendsOnlyGrowthUnderASafeName(t *testing.T) {
	var got []string
	sink := Statsd("", nil).(*lineSink)
	sink.send = func(lines []string) error { got = append(got, lines...); return nil }
	s := New(sink)
	for _, n := range []int64{2, 0, 3} {
		s.Add("ip:10.0.0.1", "hits", n)
		s.Flush()
	}
	if want := []string{"ip_10_0_0_1.hits:2|c\n", "ip_10_0_0_1.hits:3|c\n"}; !slices.Equal(got, want) {
		t.Errorf("sent %q, want %q", got, want)
	}
}

func TestIdleDynamicGroupsMakeRoomForNewOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(nil)
		for i := range maxDynamicGroups {
			s.DynamicGroup(strconv.Itoa(i), "fallback")
		}
		if got := s.DynamicGroup("new", "fallback"); got != "fallback" {
			t.Errorf("at the limit, got the group %q, want fallback", got)
		}
		time.Sleep(2 * forgetAfter)
		s.Flush()
		if got := s.DynamicGroup("new", "fallback"); got != "new" {
			t.Errorf("after the others expired, got the group %q, want new", got)
		}
	})
}
