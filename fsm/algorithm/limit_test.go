package algorithm

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestATakePassesAfterItsWaitAndNotANanosecondSooner(t *testing.T) {
	r := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 300 {
		rate := 1 + r.Int64N(1000)
		l := Limit{Rate: uint64(rate), Burst: rate, Per: minPer + r.Uint64N(uint64(time.Hour))}
		l.Algorithm = []wire.Algorithm{wire.TokenBucket, wire.FixedWindow, wire.SlidingWindow}[r.IntN(3)]
		at := Moment{Timestamp: r.Uint64N(maxPer), Wall: r.Int64N(maxPer)}
		level := l.Fresh(at)
		leftAfter := func(d uint64) int64 {
			later := at.ShiftTo(at.Timestamp + d)
			l.Advance(&level, at.Timestamp, later, 0)
			at = later
			return l.Left(&level, at.Timestamp)
		}
		for range 100 {
			cost := 1 + r.Int64N(rate)
			wait := l.Wait(&level, at, cost, 0)
			if wait > 0 && leftAfter(wait-1) >= cost {
				t.Fatalf("%+v: a take of %d passes before its wait of %d ns is over", l, cost, wait)
			}
			if leftAfter(min(wait, 1)) < cost || !l.Charge(&level, at, cost, 0) {
				t.Fatalf("%+v: a take of %d is denied after its wait of %d ns", l, cost, wait)
			}
		}
	}
}

const second = 1_000_000_000

var (
	// These allow 10 tokens in 10 seconds.
	bucket   = Limit{Algorithm: wire.TokenBucket, Rate: 10, Per: 10 * second, Burst: 10}
	fixed    = Limit{Algorithm: wire.FixedWindow, Rate: 10, Per: 10 * second, Burst: 10}
	sliding  = Limit{Algorithm: wire.SlidingWindow, Rate: 10, Per: 10 * second, Burst: 10}
	weighted = Limit{Algorithm: WeightedWindow, Rate: 10, Per: 10 * second, Burst: 10, Legacy: true}
)

func weightedLevel(previous, current, next uint64) Level {
	return Level{Previous: previous, Current: current, Next: next}
}

// largest returns a limit with the highest rate and burst.
func largest(algorithm wire.Algorithm, per uint64) Limit {
	return Limit{Algorithm: algorithm, Rate: maxRate, Per: per, Burst: MaxBurst}
}

func TestRefillsAreExactAndDoNotOverflow(t *testing.T) {
	const year, january = maxPer, 31 * calendar.Day
	for _, tt := range []struct {
		name  string
		limit Limit
		used  int64 // at the start of 1970
		after uint64
		want  int64
	}{
		{"a bucket pays its debt first", bucket, 15, 7 * second, 2},
		{"a window pays its debt first", fixed, 25, 20 * second, 5},
		{"7 of 10 seconds still overlap", weighted, 10, 13 * second, 3},
		{"half of the largest bucket", largest(wire.TokenBucket, year), MaxBurst, year / 2, MaxBurst / 2},
		{"half of the largest window", largest(WeightedWindow, year), MaxBurst, year + year/2, MaxBurst / 2},
		{"the fastest bucket after a century", largest(wire.TokenBucket, minPer), MaxBurst, 100 * year, MaxBurst},
		{"the fastest window after a century", largest(wire.FixedWindow, minPer), MaxBurst, 100 * year, MaxBurst},
		{"the last moment of a month", largest(wire.FixedWindow, 0), MaxBurst - 2, january - 1, 2},
		{"the next month", largest(wire.FixedWindow, 0), MaxBurst, january, MaxBurst},
	} {
		level := tt.limit.Fresh(Moment{})
		if !tt.limit.Charge(&level, Moment{}, tt.used, 0) {
			t.Fatalf("%s: the charge failed", tt.name)
		}
		tt.limit.Advance(&level, 0, Moment{}.ShiftTo(tt.after), 0)
		if got := tt.limit.Left(&level, tt.after); got != tt.want {
			t.Errorf("%s: %d tokens are left, want %d", tt.name, got, tt.want)
		}
	}
}

func TestARefundStopsAtAFreshLevel(t *testing.T) {
	for _, tt := range []struct {
		name        string
		limit       Limit
		level, want Level // before and after a refund of 5
		wantGiven   int64
	}{
		{"a bucket keeps its fraction", bucket, Level{Tokens: -2, Fraction: 7}, Level{Tokens: 3, Fraction: 7}, 5},
		{"a full bucket has no fraction", bucket, Level{Tokens: 5, Fraction: 7}, Level{Tokens: 10}, 5},
		{"a bucket with room for 2", bucket, Level{Tokens: 8}, Level{Tokens: 10}, 2},
		{"a window with room for 2", fixed, Level{Tokens: 8}, Level{Tokens: 10}, 2},
		{"the latest window comes first", weighted, weightedLevel(4, 4, 2), weightedLevel(4, 1, 0), 5},
		{"all windows are emptied", weighted, weightedLevel(1, 1, 1), Level{}, 3},
	} {
		got := tt.level
		if given := tt.limit.Refund(&got, 5); !reflect.DeepEqual(got, tt.want) || given != tt.wantGiven {
			t.Errorf("%s: got %+v with %d given back, want %+v with %d", tt.name, got, given, tt.want, tt.wantGiven)
		}
	}
}

func TestOverdrawingLeavesADebtOfAtMostOneBurst(t *testing.T) {
	for _, tt := range []struct {
		name           string
		limit          Limit
		cost, wantLeft int64
		wantWait       uint64 // for one token
	}{
		{"a small debt", bucket, 13, -3, 4 * second},
		{"a bucket", bucket, 99, -10, 11 * second},
		{"a fixed window has no debt", fixed, 99, 0, 10 * second},
		{"a sliding window", sliding, 99, -10, 10 * second},
		{"a weighted window", weighted, 99, -10, 15.5 * second}, // then 45% of 20 tokens count
	} {
		level := tt.limit.Fresh(Moment{})
		tt.limit.Overdraw(&level, Moment{}, tt.cost, 0)
		testutil.Equal(t, tt.name+": tokens left", tt.limit.Left(&level, 0), tt.wantLeft)
		testutil.Equal(t, tt.name+": the wait", tt.limit.Wait(&level, Moment{}, 1, 0), tt.wantWait)
	}
}

func TestALimitLendsOnlyWhatALevelCanStore(t *testing.T) {
	for _, l := range []Limit{bucket, fixed, sliding, weighted} {
		level := l.Fresh(Moment{})
		if !l.Charge(&level, Moment{}, MaxBurst, 0) || l.Check(&level, 0) != nil {
			t.Errorf("%+v can't store the largest debt", l)
		}
		if l.Charge(&level, Moment{}, 1, 0) {
			t.Errorf("%+v lends more than the largest debt", l)
		}
	}
}

func TestUsedTokensStayUsedAfterAnEdit(t *testing.T) {
	smallBucket := Limit{Algorithm: wire.TokenBucket, Rate: 5, Per: 5 * second, Burst: 5}
	smallFixed := Limit{Algorithm: wire.FixedWindow, Rate: 5, Per: 10 * second, Burst: 5}
	at := Moment{}.ShiftTo(5 * second) // halfway through the first window
	for _, tt := range []struct {
		name        string
		from, to    Limit
		level, want Level
	}{
		{"a lower burst causes a debt", bucket, smallBucket, Level{Tokens: 2}, Level{Tokens: -3}},
		{"a full bucket stays full", smallBucket, bucket, Level{Tokens: 5}, Level{Tokens: 10}},
		{"half a token stays half a token", bucket, smallBucket,
			Level{Tokens: 8, Fraction: 5 * second}, Level{Tokens: 3, Fraction: 2.5 * second}},
		{"a smaller window", fixed, smallFixed, Level{Tokens: 7}, Level{Tokens: 2}},
		{"from a bucket to a sliding window", bucket, weighted, Level{Tokens: 7}, weightedLevel(0, 3, 0)},
		{"half of the previous window counts", weighted, bucket, weightedLevel(4, 1, 0), Level{Tokens: 7}},
	} {
		wantLevel(t, tt.name, tt.from.Convert(tt.level, at, &tt.to, header.Newest), tt.want)
	}
}

func TestAChargeIsUndoneOnlyWhereItStillCounts(t *testing.T) {
	const chargedAt = second
	for _, tt := range []struct {
		name       string
		limit, old Limit
		now        uint64
		level      Level
		want       int64 // of 3
	}{
		{"a bucket, much later", bucket, bucket, 99 * second, Level{Tokens: 8}, 2},
		{"the same fixed window", fixed, fixed, 9 * second, Level{Tokens: 5}, 3},
		{"the next fixed window", fixed, fixed, 11 * second, Level{Tokens: 5, WindowStart: 10 * second}, 0},
		{"the previous sliding window", weighted, weighted, 11 * second, weightedLevel(2, 5, 0), 2},
		{"an older sliding window", weighted, weighted, 21 * second, weightedLevel(2, 5, 0), 0},
		{"another algorithm", bucket, fixed, 2 * second, Level{Tokens: 5}, 3},
		{"another algorithm, whose window has ended", bucket, fixed, 11 * second, Level{Tokens: 5}, 0},
	} {
		got := tt.limit.UndoCharge(&tt.level, Moment{}.ShiftTo(tt.now), 3, &tt.old, chargedAt)
		testutil.Equal(t, tt.name, got, tt.want)
	}
}

func TestLeasedTokensAreNotAvailableAgain(t *testing.T) {
	for _, tt := range []struct {
		name        string
		limit       Limit
		level, want Level // before and after, with 4 leased tokens
		wantRemoved int64
	}{
		{"a bucket above the cap", bucket, Level{Tokens: 9, Fraction: 7}, Level{Tokens: 6}, 3},
		{"a bucket at the cap loses its fraction", bucket, Level{Tokens: 6, Fraction: 7}, Level{Tokens: 6}, 0},
		{"a bucket below the cap", bucket, Level{Tokens: 5, Fraction: 7}, Level{Tokens: 5, Fraction: 7}, 0},
		{"a fixed window keeps its start", fixed,
			Level{Tokens: 10, WindowStart: 7}, Level{Tokens: 6, WindowStart: 7}, 4},
		{"a sliding window counts them as used", weighted, weightedLevel(9, 1, 0), weightedLevel(9, 4, 0), 3},
	} {
		testutil.Equal(t, tt.name+": removed", tt.limit.Clamp(&tt.level, 0, 4), tt.wantRemoved)
		wantLevel(t, tt.name, tt.level, tt.want)
	}
}

func TestMergingWeightedWindowsRoundsUp(t *testing.T) {
	level := weightedLevel(5, 1, 2)
	weighted.MergeWeighted(&level, 5*second) // half of the previous window counts
	wantLevel(t, "level", level, weightedLevel(0, 4, 2))
}

func wantLevel(t *testing.T, what string, got, want Level) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}
