package fair

import "testing"

func TestACallerHoldsAtMostAsMuchAsIsFree(t *testing.T) {
	s := Share{Total: 100}
	takeAll := func(caller uint64) (n int) {
		for s.Take(caller, 1) {
			n++
		}
		return n
	}
	for i, want := range []int{50, 25, 12, 6, 3, 2, 1, 0} {
		if got := takeAll(uint64(i)); got != want {
			t.Errorf("caller %d got %d, want %d", i, got, want)
		}
	}
	s.Add(0, -50)
	if got := takeAll(9); got != 25 {
		t.Errorf("after 50 were given back, a new caller got %d, want 25", got)
	}
	for caller, n := range map[uint64]int{1: 25, 2: 12, 3: 6, 4: 3, 5: 2, 6: 1, 9: 25} {
		s.Add(caller, -n)
	}
	if s.Used() != 0 || len(s.held) != 0 {
		t.Errorf("after everything was returned, %d are held by %v; want none", s.Used(), s.held)
	}
}
