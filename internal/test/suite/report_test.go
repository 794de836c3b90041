package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheSummarySaysWhatPassedFailedAndWasSkipped(t *testing.T) {
	events := `{"Action":"output","Package":"a","Test":"TestGood","Output":"chatter\n"}
{"Action":"pass","Package":"a","Test":"TestGood/part"}
{"Action":"pass","Package":"a","Test":"TestGood"}
{"Action":"output","Package":"a","Test":"TestProxy/one","Output":"  a.go:1: this needs nginx; install it\n"}
{"Action":"skip","Package":"a","Test":"TestProxy/one"}
{"Action":"output","Package":"a","Test":"TestProxy/two","Output":"  a.go:1: this needs nginx; install it\n"}
{"Action":"skip","Package":"a","Test":"TestProxy/two"}
{"Action":"skip","Package":"a","Test":"TestSilent"}
{"Action":"output","Package":"a","Test":"TestLong","Output":"  a.go:1: make soak runs this test\n"}
{"Action":"skip","Package":"a","Test":"TestLong"}
{"Action":"output","Package":"a","Output":"PASS\n"}
{"Action":"output","Package":"a","Output":"ok a 1s\n"}
{"Action":"pass","Package":"a"}
a linter's complaint
{"Action":"output","Package":"b","Test":"TestBad","Output":"got 1, want 2\n"}
{"Action":"fail","Package":"b","Test":"TestBad"}
{"Action":"output","Package":"b","Test":"TestStuck","Output":"panic: timed out\n"}
{"Action":"output","Package":"b","Output":"FAIL b\n"}
{"Action":"fail","Package":"b"}
{"Action":"run","Package":"c","Test":"TestWaiting"}
{"Action":"pause","Package":"c","Test":"TestWaiting"}
{"Action":"run","Package":"c","Test":"TestQuiet"}
{"Action":"fail","Package":"c"}
{"Action":"fail","Package":"d"}
`
	var out strings.Builder
	r := newReport(&out)
	testutil.Must(t, r.read(strings.NewReader(events)))
	r.addStep(step{"lint", 3 * time.Second, 5 * time.Second}, nil)
	r.addStep(step{"unit", time.Minute, time.Second}, errors.New("exit status 2"))
	testutil.Equal(t, "all passed", r.summarize(time.Minute), false)
	testutil.Equal(t, "the output", out.String(), `ok a 1s
a linter's complaint
got 1, want 2
panic: timed out
FAIL b

step     lint          3 s,    5 s of CPU time
step     unit         60 s,    1 s of CPU time
passed   1 tests in 1m0s
skipped  for a reason that go test -v shows: a TestSilent
skipped  for lack of nginx: a TestProxy/one and 1 more
FAILED   make unit (exit status 2)
FAILED   b TestBad
FAILED   b TestStuck (unfinished)
FAILED   c TestQuiet (unfinished)
FAILED   d
`)
}

func TestTheProgressNamesWhatIsStillRunning(t *testing.T) {
	events := `{"Action":"start","Package":"a"}
{"Action":"start","Package":"b"}
{"Action":"pass","Package":"b","Test":"TestGood"}
{"Action":"pass","Package":"a"}
`
	var out strings.Builder
	r := newReport(&out)
	r.startStep("build")
	r.addStep(step{target: "build"}, nil)
	r.startStep("unit")
	testutil.Must(t, r.read(strings.NewReader(events)))
	r.showProgress(time.Minute)
	testutil.Contains(t, "the output", out.String(), "1m0s: 1 tests have passed; running: make unit, b\n")
}
