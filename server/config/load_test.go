package config

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func writeConfig(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "50%done.yaml") // errors must not mistake the name for a format
	testutil.Must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestPrintedConfigurationCanBeLoaded(t *testing.T) {
	c, err := Load(Sources{Flags: map[string]string{
		"node-id": "1", "data-dir": "true: #x", "join": "h1:1, h2:2", "shards": "16",
		"http-addr": "[::]:80", "http-advertise": "[fe80::1]:80", "allow-inline-limits": "true", "insecure": "true",
	}})
	testutil.Must(t, err)
	var out bytes.Buffer
	testutil.Must(t, c.WriteYAML(&out))
	again, err := Load(Sources{File: writeConfig(t, out.String())})
	if err != nil {
		t.Fatalf("%v, in:\n%s", err, out.String())
	}
	c.origins, again.origins, c.Logger, again.Logger = nil, nil, nil, nil
	if !reflect.DeepEqual(c, again) {
		t.Fatalf("printed %+v\nloaded  %+v", c, again)
	}
}

func TestErrorsInAFileHaveTheirLine(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"unknown key", "node-id: n1\n\nfoo: 1\n", `:3: unknown key "foo"`},
		{"underscores", "node_id: n1\n", `:1: unknown key "node_id"; did you mean "node-id"?`},
		{"set twice", "shards: 1\nshards: 2\n", `:2: shards is set twice, first at `},
		{"list for a string", "data-dir: ./d\nnode-id: [1]\n", `:2: node-id needs a string`},
		{"string for a number", "\nshards: six\n", `:2: shards: "six" is not a whole number`},
		{"fraction", "shards: 6.5\n", `:1: shards: "6.5" is not a whole number`},
		{"string for a bool", "allow-inline-limits: yes please\n", `:1: allow-inline-limits: "yes please" is not`},
		{"numbers in a list", "join: [1, 2]\n", `:1: join needs a list of strings`},
		{"mapping for a list", "join: {a: b}\n", `:1: join needs a list of strings`},
		{"no value", "join:\n", `:1: join needs a list of strings`},
		{"out of range", "node-id: n1\nshards: 17\n", `:2: shards: 17 is out of range`},
		{"not a mapping", "- a\n", `:1: expected lines such as "node-id: n1"`},
		{"two documents", "shards: 1\n---\nshards: 2\n", `the file has more than one YAML document`},
		{"not YAML", "shards: 1\na: b: c\n", `:2: invalid YAML`},
		{"no unit", "fsync-interval: 100\n", `the unit is missing; write 100s or 100ms`},
		{"no-break space", "shards: 1\nnode-id:\u00a0n1\n", `:2: column 9 has a no-break space`},
		{"zero-width space", "shards: 1\u200b\n", `:1: column 10 has an invisible zero-width character`},
		{"smart quotes", "log-level: “info”\n", `it has a smart quote (U+201C); replace it with "`},
		{"Latin-1", "shards: 1\n# B\xfcro\n", `:2: the text is not valid UTF-8; save the file as UTF-8`},
		{"too large", strings.Repeat("#\n", 1<<20), `the file is too large`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			path := writeConfig(t, tt.text)
			_, err := Load(Sources{File: path})
			if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), path) {
				t.Fatalf("error %v, want %s%s", err, path, tt.want)
			}
		})
	}
}

func TestFileMayBeEmptyButMustExist(t *testing.T) {
	for _, text := range []string{"", "# nothing\n"} {
		if _, err := Load(Sources{File: writeConfig(t, text)}); err != nil {
			t.Errorf("an empty file %q: %v", text, err)
		}
	}
	if _, err := Load(Sources{File: "/no/such/file"}); err == nil {
		t.Error("a missing file was accepted")
	}
}

func TestErrorsInTheEnvironmentNameTheVariable(t *testing.T) {
	env := map[string]string{"RLSTORE_SHARDS": "99"}
	_, err := Load(Sources{Env: func(name string) (string, bool) { return env[name], true }})
	if err == nil || !strings.HasPrefix(err.Error(), "RLSTORE_SHARDS: ") {
		t.Errorf("error %v does not name the variable", err)
	}
}

func TestSettingsMayBeWrittenInOtherForms(t *testing.T) {
	env := map[string]string{"RLSTORE_ALLOW_INLINE_LIMITS": "Yes", "RLSTORE_UI_KEY_LENGTH": "010"}
	c, err := Load(Sources{
		File: writeConfig(t, "\ufeffnode-id: 1\r\nshards: '4'\r\nfsync-interval: 100 ms\r\nlog-format: JSON\r\n"),
		Env:  func(name string) (string, bool) { return env[name], true },
	})
	testutil.Must(t, err)
	got := fmt.Sprintln(c.NodeID, c.Shards, c.FsyncInterval, c.LogFormat, c.AllowInlineLimits, c.UIKeyLength)
	testutil.Equal(t, "the settings", got, "1 4 100ms json true 10\n")
}
