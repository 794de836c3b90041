package catalogfsm

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Entries contain types of package api, so a new field or a stricter check there can change the format by
// accident. During an upgrade, replicas of the other version would then stop.
//
// Each log has one entry's command per line, and its .snap file is the snapshot after the last one. Never edit them.
func TestFormatsNeverChange(t *testing.T) {
	logs := replayRecorded(t, "testdata/format1") + replayRecorded(t, "testdata/format3") +
		replayRecorded(t, "testdata/format4") + replayRecorded(t, "testdata/format4_grow") +
		replayRecorded(t, "testdata/format4_plans") + replayRecorded(t, "testdata/format5") +
		replayRecorded(t, "testdata/format5_bans") + replayRecorded(t, "testdata/format5_cancel") +
		replayRecorded(t, "testdata/format5_pools") + replayRecorded(t, "testdata/format6") +
		replayRecorded(t, "testdata/format7") + replayRecorded(t, "testdata/format8") +
		replayRecorded(t, "testdata/format9")
	for field := range reflect.TypeFor[Command]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); !strings.Contains(logs, `"`+name+`":{`) {
			t.Errorf("no recorded entry has %s; a new command needs a new format", name)
		}
	}
}

func TestAUnixResetNeedsFormat7(t *testing.T) {
	p := testPolicy(t, "p", 1)
	p.Headers = []string{"x-ratelimit-unix"}
	if cmd := (Command{PutPolicy: &PutPolicy{Policy: p}}); cmd.CheckFormat(6) == nil || cmd.CheckFormat(7) != nil {
		t.Error("it doesn't need exactly format 7")
	}
}

func TestFirstUseWindowsAndHiddenHeadersNeedFormat8(t *testing.T) {
	old := testPolicy(t, "p", 1).Limits
	limits := []api.Limit{{Name: "a", Algorithm: api.AlgorithmFirstUseWindow, Rate: 1, Per: 1e9}}
	for _, tt := range []struct {
		reason string
		cmd    Command
	}{
		{"[none]", Command{PutPolicy: &PutPolicy{Policy: api.Policy{Limits: old, Headers: []string{"none"}}}}},
		{"first_use_window", Command{PutPolicy: &PutPolicy{Policy: api.Policy{Limits: limits}}}},
		{"first_use_window", Command{PutOverride: &PutOverride{Override: api.Override{Limits: limits, Until: "1"}}}},
	} {
		if tt.cmd.CheckFormat(7) == nil || tt.cmd.CheckFormat(8) != nil {
			t.Fatalf("%s doesn't need exactly format 8", encode(t, 0, tt.cmd)[header.Size:])
		}
		testutil.Contains(t, "the refusal", tt.cmd.CheckFormat(7).Detail, tt.reason, "finalize-upgrade")
	}
}

func TestOpenPoolsAndTheSourceNetworkNeedFormat9(t *testing.T) {
	limits := testPolicy(t, "p", 1).Limits
	for reason, p := range map[string]api.Policy{
		"open with a pool": {Limits: limits, Pool: limits, OnUnavailable: api.FailOpen},
		"source network":   {Limits: limits, Check: &api.Check{Key: []string{api.KeyNetwork}}},
	} {
		cmd := Command{PutPolicy: &PutPolicy{Policy: p}}
		testutil.Equal(t, "the problem in format 9", cmd.CheckFormat(9), nil)
		testutil.Contains(t, "the refusal", cmd.CheckFormat(8).Detail, reason, "finalize-upgrade")
	}
}

func TestNetworksAndBulkEditsNeedFormat3(t *testing.T) {
	limits := testPolicy(t, "p", 1).Limits
	for _, cmd := range []Command{
		{PutOverride: &PutOverride{Override: api.Override{Network: "10.0.0.0/8", Limits: limits}}},
		{PutOverride: &PutOverride{Override: api.Override{Key: "k", Action: api.ActionDeny}}},
		{DeleteOverride: &DeleteOverride{Network: "10.0.0.0/8"}},
		{EditOverrides: &EditOverrides{}},
	} {
		if cmd.CheckFormat(2) == nil || cmd.CheckFormat(3) != nil {
			t.Errorf("%s doesn't need exactly format 3", encode(t, 0, cmd)[header.Size:])
		}
	}
}

// replayRecorded checks a recorded log against its snapshot, and returns the log.
func replayRecorded(t *testing.T, path string) string {
	log := testutil.ReadFile(t, path+".log")
	m := New()
	for i, line := range strings.Split(strings.TrimSpace(log), "\n") {
		entry := rawEntry(1, entryKind, line)
		_, cmd, err := decode(entry)
		testutil.Must(t, err)
		if written := encode(t, 0, cmd)[header.Size:]; string(written) != line {
			t.Errorf("%s: line %d is now written as\n%s", path, i+1, written)
		}
		if res, err := m.Apply(uint64(i+1), entry); err != nil || res.Err != nil {
			t.Fatalf("%s: line %d now fails: %v, %+v", path, i+1, err, res)
		}
	}
	recorded := []byte(testutil.ReadFile(t, path+".snap"))
	if got := takeSnapshot(t, m); !bytes.Equal(got, recorded) {
		t.Errorf("the snapshot is now\n%q\nbut was recorded as\n%q", got, recorded)
	}
	restart(t, m)
	return log
}
