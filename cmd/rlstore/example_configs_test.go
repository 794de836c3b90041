package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/servecmd"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheComposeFileStartsThreeNodes(t *testing.T) {
	type service struct {
		Build, Command, Restart string
		ReadOnly                bool `yaml:"read_only"`
		Environment             map[string]string
		Ports, Volumes          []string
	}
	var file struct {
		Name     string
		Node     service `yaml:"x-node"`
		Services map[string]service
		Volumes  map[string]struct{}
	}
	d := yaml.NewDecoder(strings.NewReader(testutil.ReadFile(t, "../../deploy/compose.yaml")))
	d.KnownFields(true)
	if err := d.Decode(&file); err != nil {
		t.Fatal(err)
	}
	if len(file.Services) != 3 {
		t.Fatalf("%d services, want 3", len(file.Services))
	}
	image := map[string]string{}
	dockerfile := testutil.ReadFile(t, "../../Dockerfile")
	for _, v := range regexp.MustCompile(`(RLSTORE_\w+)=(\S+)`).FindAllStringSubmatch(dockerfile, -1) {
		image[v[1]] = v[2]
	}
	for i := range 3 {
		id := fmt.Sprintf("n%d", i+1)
		s := file.Services[id]
		if _, ok := file.Volumes[id]; !ok || !slices.Equal(s.Volumes, []string{id + ":/data"}) {
			t.Errorf("%s has the volumes %q, want its own at /data", id, s.Volumes)
		}
		if want := fmt.Sprintf("127.0.0.1:810%d:8101", i+1); !slices.Equal(s.Ports, []string{want}) {
			t.Errorf("%s has the ports %q, want %s", id, s.Ports, want)
		}
		args, ok := strings.CutPrefix(s.Command, "serve ")
		if !ok {
			t.Fatalf("%s does not run serve: %s", id, s.Command)
		}
		env := maps.Clone(image)
		maps.Copy(env, s.Environment)
		wantSettings(t, args, env,
			"node-id: "+id, "data-dir: /data", "bootstrap-expect: 3", "http-advertise: http://"+id+":8101",
			"raft-advertise: "+id+":9101", "join: ['n1:9101', 'n2:9101', 'n3:9101']")
	}
}

func TestTheProcfileStartsThreeNodes(t *testing.T) {
	lines := strings.Split(strings.TrimSpace(testutil.ReadFile(t, "../../Procfile")), "\n")
	if len(lines) != 3 {
		t.Fatalf("%d lines, want 3", len(lines))
	}
	for i, line := range lines {
		id := fmt.Sprintf("n%d", i+1)
		args, ok := strings.CutPrefix(line, id+": ./bin/rlstore serve ")
		if !ok {
			t.Fatalf("line %d does not start %s: %s", i+1, id, line)
		}
		wantSettings(t, args, nil,
			"node-id: "+id, "data-dir: ./rlstore-data/"+id, "bootstrap-expect: 3",
			fmt.Sprintf("http-addr: 127.0.0.1:810%d", i+1), fmt.Sprintf("raft-addr: 127.0.0.1:910%d", i+1),
			"join: ['127.0.0.1:9101', '127.0.0.1:9102', '127.0.0.1:9103']")
	}
}

func TestServeExamplesHaveValidSettings(t *testing.T) {
	for line := range strings.Lines(strings.ReplaceAll(servecmd.NewServe(nil).Example, "\\\n", "")) {
		if _, flags, ok := strings.Cut(line, "rlstore serve "); ok {
			wantSettings(t, flags, nil)
		}
	}
}

// wantSettings checks that a node started with these flags and this environment has the wanted settings.
func wantSettings(t *testing.T, flags string, env map[string]string, want ...string) {
	t.Helper()
	a, stdout, stderr := newTestApp(env)
	if code := a.Run(newRoot(a), strings.Fields("config print "+flags)); code != cli.ExitOK {
		t.Fatalf("config print %s: exit code %d, want 0: %s", flags, code, stderr)
	}
	for _, setting := range want {
		if !strings.Contains("\n"+stdout.String(), "\n"+setting+" #") {
			t.Errorf("config print %s: %q is missing from\n%s", flags, setting, stdout)
		}
	}
}
