package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// meteredRepo counts the traffic of each command.
type meteredRepo struct {
	*policyRepo
	reads, writes, bytes atomic.Int64
	onRequest            func(*http.Request)
}

func newMeteredRepo(t *testing.T, stored string, files map[string]string) *meteredRepo {
	r := &meteredRepo{policyRepo: newPolicyRepo(t, stored, files), onRequest: func(*http.Request) {}}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/v1/cluster" {
			fmt.Fprintf(w, `{"node_id":"n1","format":{"active":%d}}`, header.Newest)
			return
		}
		r.onRequest(req)
		if req.Method == http.MethodGet {
			r.reads.Add(1)
		} else {
			r.writes.Add(1)
		}
		r.store.ServeHTTP(meteredWriter{w, &r.bytes}, req)
	}))
	t.Cleanup(s.Close)
	r.url = s.URL
	return r
}

type meteredWriter struct {
	http.ResponseWriter
	bytes *atomic.Int64
}

func (w meteredWriter) Write(p []byte) (int, error) {
	w.bytes.Add(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

// run runs a command, checks its exit code, and returns stdout and stderr.
func (r *meteredRepo) run(wantCode int, command, stdin string) (string, string) {
	r.t.Helper()
	r.reads.Store(0)
	r.writes.Store(0)
	r.bytes.Store(0)
	a, stdout, stderr := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": r.url, "RLSTORE_TIMEOUT": "1m"})
	a.Stdin = strings.NewReader(stdin)
	if code := a.Run(newRoot(a), strings.Fields(command)); code != wantCode {
		r.t.Fatalf("%s: exit code %d, want %d:\n%.1000s%s", command, code, wantCode, stdout, stderr)
	}
	return stdout.String(), stderr.String()
}

func numbered(format string, count int) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

const policyWithPlans = "{name: api, limits: [{name: a, rate: 1, per: 1s}], plans: {pro: [{name: a, rate: 9}]}}"

func TestABanDownloadsNoPlans(t *testing.T) {
	r := newMeteredRepo(t, policyWithPlans, nil)
	const set = "policy override set api "
	r.run(cli.ExitOK, set+"-f -", numbered("- {key: k%d, plan: pro}\n", 2000)+"- {network: 10.1.0.0/16, action: allow}")
	for command, stdin := range map[string]string{
		set + "--action ban --network 192.0.2.0/24": "",
		set + "--action ban -f -":                   numbered("198.51.100.%d\n", 30),
		"policy override rm api --action ban -f -":  "203.0.113.0/24",
	} {
		r.run(cli.ExitOK, command, stdin)
		testutil.Between(t, "bytes for "+command, r.bytes.Load(), 1, 10_000)
	}
	_, messages := r.run(cli.ExitFailed, set+"--action ban --network 10.0.0.0/8", "")
	testutil.Contains(t, "the refusal", messages, "would deny network 10.1.0.0/16")
}

func TestALongImportStillChecksEveryRow(t *testing.T) {
	r := newMeteredRepo(t, "{name: api, limits: [{name: a, algorithm: fixed_window, rate: 1, per: month, keep: 2}], "+
		"plans: {pro: [{name: a, rate: 9}]}}", nil)
	const set = "policy override set api -f -"
	r.run(cli.ExitOK, set, "[{key: 'x*', action: ban}, {key: z, action: deny, ttl: 1h}]")
	routine := numbered("- {key: k%d, plan: pro}\n", 100)
	_, messages := r.run(cli.ExitFailed, set, routine+"- {key: y, limits: [{rate: 5, per: 1s}]}")
	testutil.Equal(t, "writes before the refusal: "+messages, r.writes.Load(), 0)
	_, messages = r.run(cli.ExitOK, set, routine+"- {key: x1, plan: pro}\n- {key: z, plan: pro}")
	testutil.Contains(t, "the warnings", messages, "x1 stays banned", "what z had")
}

func liveBytes() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestLongListsOfOverridesTakeLittleMemory(t *testing.T) {
	const count = 12_000
	r, file := newMeteredRepo(t, policyWithPlans, nil), numbered("- {key: k%d, plan: pro, from_file: true}\n", count)
	const set = "policy override set api -f -"
	r.run(cli.ExitOK, set, file)
	testutil.Equal(t, "batches", r.writes.Load(), count/policydoc.EditSize)

	for _, command := range []string{set, "policy override list api", "policy get api --overrides", "policy diff -f -"} {
		var peak atomic.Int64
		base, stdin := liveBytes(), file
		r.onRequest = func(*http.Request) { peak.Store(max(peak.Load(), liveBytes()-base)) }
		if strings.Contains(command, "diff") {
			stdin = policyWithPlans
		}
		r.run(cli.ExitOK, command, stdin)
		testutil.Between(t, "bytes per override for "+command, max(0, peak.Load()/count), 0, 250)
	}
}

func TestADiffKeepsNoUnrelatedOverridesInMemory(t *testing.T) {
	const count = 12_000
	r := newMeteredRepo(t, policyWithPlans, nil)
	r.run(cli.ExitOK, "policy override set api -f -", numbered("- {key: k%d, action: deny}\n", count))
	var peak atomic.Int64
	base := liveBytes()
	r.onRequest = func(*http.Request) { peak.Store(max(peak.Load(), liveBytes()-base)) }
	r.run(cli.ExitOK, "policy diff -f -", strings.Replace(policyWithPlans, "{", "{overrides: [], ", 1))
	testutil.Between(t, "bytes per override", max(0, peak.Load()/count), 0, 100)
}

func TestAnExportInPiecesHasEveryOverride(t *testing.T) {
	r := newMeteredRepo(t, policyWithPlans, nil)
	const custom = "- {key: k%d, limits: [{name: a, rate: 2, per: 1s}]}\n"
	r.run(cli.ExitOK, "policy override set api -f -", numbered(custom, 250))
	for _, format := range []string{"", " -o json"} {
		text, _ := r.run(cli.ExitOK, "policy get api --overrides"+format, "")
		docs, errs := policydoc.ParseAll([]byte(text))
		if errs != nil || len(docs[0].Overrides) != 250 {
			t.Errorf("got the errors %v for:\n%s", errs, text)
		}
	}
	text, _ := r.run(cli.ExitOK, "policy override list api -o json", "")
	var list api.OverrideList
	testutil.Must(t, json.Unmarshal([]byte(text), &list))
	testutil.Equal(t, "listed", len(list.Overrides), 250)
}

func TestApplyWritesOnlyWhatHasChanged(t *testing.T) {
	file := numbered("---\n{name: p%d, limits: [{rate: 1, per: 1s}]}\n", 30) +
		numbered("---\n{name: z%d, time_zone: Europe/Berlin, limits: [{algorithm: fixed_window, rate: 1, per: 24h}]}\n", 5)
	r := newMeteredRepo(t, file, nil)
	const apply = "policy apply -f -"
	out, _ := r.run(cli.ExitOK, apply, strings.Replace(file, "rate: 1", "rate: 2", 1))
	testutil.Equal(t, "unchanged policies", strings.Count(out, "unchanged"), 34)
	testutil.Equal(t, "reads", r.reads.Load(), 1)
	testutil.Equal(t, "writes for one change and one time zone", r.writes.Load(), 2)

	r.store.Advance(2 * 366 * 24 * 3600e9)
	r.run(cli.ExitOK, apply, file)
	testutil.Equal(t, "writes for one change and five outdated zone rules", r.writes.Load(), 6)
}

// The cap on allocations also bounds the time, because each step of these parsers allocates.
func TestAWrongInputIsRefusedCheaply(t *testing.T) {
	r := newMeteredRepo(t, policyWithPlans, map[string]string{"api.yaml": policyWithPlans, "huge": ""})
	huge := filepath.Join(r.dir, "huge")
	testutil.Must(t, os.Truncate(huge, 300<<20))
	large := func(text string) string { return strings.Repeat(text, 4<<20/len(text)) }
	const ban, usage = "policy override set api --action ban -f -", "usage import api -f -"
	for _, tt := range []struct{ command, stdin, want string }{
		{"policy list --token-file " + huge, "", "maximum of 16 MiB"},
		{"policy list --tls-ca " + huge, "", "maximum of 16 MiB"},
		{"policy override set api -f " + huge, "", huge + ": it is larger than the maximum of 16 MiB; split it"},
		{"usage import api -f " + huge, "", "maximum of 256 MiB"},
		{usage, large("a log line\n"), "found no header"},
		{usage, "key,used\n" + large(","), "line 2 is longer than"},
		{usage, "key,used\n" + large("a,b\n"), "at least 10000 rows have errors"},
		{ban, large("a,"), "line 1 is longer than"},
		{ban, large("ip,x\n"), "first 128 KiB have no network"},
		{ban, large(strings.Repeat("a,", 30_000) + "\n"), "first 128 KiB have no network"},
		{"policy override set api -f -", large("---\n"), "more than 10000 empty documents"},
		{ban, "[" + large("1,") + "1]", "must be an address"},
		{ban, `{"deny":[` + large(`"a",`) + "1]}", "no element of"},
		{"policy override set api -f -", large("- ab\n"), "must be a mapping"},
		{"simulate -f " + filepath.Join(r.dir, "api.yaml") + " -", large("a\n"), "not in the combined format"},
		{"peek api --secret -", large("a"), "maximum of 1 MiB"},
	} {
		a, _, stderr := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": strings.Replace(r.url, "http", "https", 1)})
		a.Stdin = strings.NewReader(tt.stdin)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		a.Run(newRoot(a), strings.Fields(tt.command))
		runtime.ReadMemStats(&after)
		what := fmt.Sprintf("%s with %.20q", tt.command, tt.stdin)
		testutil.Contains(t, what, stderr.String(), tt.want)
		testutil.Between(t, "MiB allocated by "+what, (after.TotalAlloc-before.TotalAlloc)>>20, 0, 500)
	}
}
