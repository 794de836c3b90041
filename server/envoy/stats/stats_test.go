package stats

import (
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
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

// The receiver divides by the sample rate, so it still counts every call.
func TestResponseTimesAreSampledUnderLoad(t *testing.T) {
	var got []string
	sink := Statsd("", nil).(*lineSink)
	sink.send = func(lines []string) error { got = lines; return nil }
	for _, ms := range []float64{1, 2} {
		for range 2 * maxSamples {
			sink.observe(ms)
		}
	}
	testutil.Must(t, sink.flush(nil))
	testutil.Equal(t, "samples", len(got), maxSamples)
	for _, want := range []string{":1.000|ms|@0.250000\n", ":2.000|ms|@0.250000\n"} {
		testutil.Between(t, "samples with "+want, strings.Count(strings.Join(got, ""), want), 350, 650)
	}
}

func TestOnlyAMappingScalesResponseTimes(t *testing.T) {
	const mapping = `mappings: [{match: "ratelimit_server.*.response_time", name: t, timer_type: histogram`
	for _, c := range []struct {
		file         string
		milliseconds bool
		want         string
	}{
		{"", false, "0.25"},
		{"", true, "250"},
		{mapping + "}]", false, "250"}, // as in Envoy Gateway
		{mapping + ", scale: 0.001}]", false, "0.25"},
		{mapping + ", scale: 0.001}]", true, "0.25"},
		{"mappings: []", false, "250"},
	} {
		var path string
		if c.file != "" {
			path = t.TempDir() + "/conf.yaml"
			testutil.Must(t, os.WriteFile(path, []byte(c.file), 0o600))
		}
		p, err := NewPrometheus(path, nil, c.milliseconds)
		testutil.Must(t, err)
		p.observe(250)
		page := httptest.NewRecorder()
		p.ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
		if !regexp.MustCompile(`(?m)^(t|ratelimit\w+)_sum\S* ` + c.want + `$`).Match(page.Body.Bytes()) {
			t.Errorf("%+v: the sum is wrong:\n%s", c, page.Body)
		}
	}
}

// packetSizes records the size of each write.
type packetSizes []int

func (sizes *packetSizes) Write(p []byte) (int, error) {
	*sizes = append(*sizes, len(p))
	return len(p), nil
}

func TestPacketsHoldWholeLines(t *testing.T) {
	half, long := strings.Repeat("x", packetBytes/2), strings.Repeat("x", packetBytes+1)
	var got packetSizes
	testutil.Must(t, writePackets(&got, []string{half, half, "x", long, "x", "x"}))
	if want := (packetSizes{packetBytes, 1, packetBytes + 1, 2}); !slices.Equal(got, want) {
		t.Errorf("wrote packets of %d bytes, want %d", got, want)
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
