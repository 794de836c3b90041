//go:build check

package main

import (
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestCallsAreComparedWithTheStore(t *testing.T) {
	failure := errors.New("unavailable")
	for _, c := range []struct {
		what   string
		err    error
		stored int64
		want   outcome
	}{
		{"charged once", nil, 1, outcome{}},
		{"lost", nil, 0, outcome{lost: 1}},
		{"charged twice", nil, 2, outcome{twice: 1}},
		{"failed, and not charged", failure, 0, outcome{failed: 1}},
		{"failed, but charged", failure, 1, outcome{failed: 1}},
		{"failed, and charged three times", failure, 3, outcome{failed: 1, twice: 1}},
	} {
		testutil.Equal(t, c.what, tally([]*call{{err: c.err, stored: c.stored}}), c.want)
	}
}

func TestTheLongestWaitIncludesFailedCalls(t *testing.T) {
	got := tally([]*call{
		{due: time.Unix(0, 0), done: time.Unix(2, 0), stored: 0},
		{due: time.Unix(1, 0), done: time.Unix(4, 0), err: io.EOF},
		{due: time.Unix(8, 0), done: time.Unix(9, 0), stored: 2},
	})
	testutil.Equal(t, "outcome", got, outcome{longest: 3 * time.Second, failed: 1, lost: 1, twice: 1})
}

func TestFailuresShowMediansSumsAndShares(t *testing.T) {
	kill, split := fault{name: "kill", what: "killed"}, fault{name: "split", what: "KEYS keys"}
	table := failureTable{rows: []fault{kill, split}, columns: contenders[:2], keys: 2000, cells: map[[2]name]*cell{}}
	tree, release := contenders[0], contenders[1]
	for _, ms := range []time.Duration{900, 100, 200} {
		table.add(kill, tree, &outcome{longest: ms * time.Millisecond, failed: 1, twice: 2, slow: 0.25}, nil)
	}
	table.add(kill, release, &outcome{longest: 1600 * time.Millisecond, lost: 4}, nil)
	table.add(split, tree, nil, io.EOF)
	table.add(split, release, nil, nil)
	var out strings.Builder
	testutil.Must(t, table.print(&out))
	wantRows(t, out.String(),
		"|killed|200 ms (100 to 900), 25% slow, 3 failed, 6 charged twice|1,600 ms, 4 lost|0.125|",
		"|2,000 keys|1 of the rounds not measured|–|–|")
}

func wantRows(t *testing.T, table string, rows ...string) {
	t.Helper()
	compact := regexp.MustCompile(` *\| *`).ReplaceAllString(table, "|")
	for _, row := range rows {
		if !strings.Contains(compact, row) {
			t.Errorf("there is no row %s in\n%s", row, table)
		}
	}
}
