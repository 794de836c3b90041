package deploy

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// wantLicenses checks that text has the licenses of everything in rlstore.
func wantLicenses(t *testing.T, text string) {
	t.Helper()
	info, err := buildinfo.ReadFile(rlstore)
	if err != nil {
		t.Fatal(err)
	}
	wanted := []string{
		run(t, "cat", "../LICENSE"),
		run(t, "cat", "../httpapi/dashboard/static/lib/LICENSES.txt"),
		"standard library ========\n\nCopyright 2009 The Go Authors",
		"Mozilla Public License", // of hashicorp/raft
		": NOTICE ",
		": zstd/internal/xxhash/LICENSE.txt ",
	}
	for _, module := range info.Deps {
		wanted = append(wanted, module.Path+"@"+module.Version+": ")
	}
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			t.Errorf("the licenses lack %.200q", want)
		}
	}
	if strings.Contains(text, "go.uber.org/goleak") {
		t.Error("the licenses name a module that only tests use")
	}
}

func TestAnArchiveHasTheProgramAndItsLicenses(t *testing.T) {
	need(t, "tar", "gzip")
	binary := filepath.Join(t.TempDir(), "rlstore-os-arch")
	run(t, "cp", rlstore, binary)
	run(t, "package/archive.sh", binary)
	dir := t.TempDir()
	run(t, "tar", "-C", dir, "-xzf", binary+".tar.gz")
	run(t, dir+"/rlstore", "version")
	run(t, "diff", "-r", "proxies", dir+"/proxies")
	wantLicenses(t, run(t, "cat", dir+"/LICENSES.txt"))
}

func TestAModuleWithoutALicenseStopsTheRelease(t *testing.T) {
	script, err := filepath.Abs("package/licenses.sh")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	run(t, "mkdir", "lib")
	for file, text := range map[string]string{
		"go.mod":     "module app\nrequire example.com/lib v1.0.0\nreplace example.com/lib => ./lib",
		"main.go":    "package main\nimport _ \"example.com/lib\"\nfunc main() {}",
		"lib/go.mod": "module example.com/lib",
		"lib/lib.go": "package lib",
		"lib/NOTICE": "A notice grants nothing.",
	} {
		if err := os.WriteFile(file, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run(t, "go", "build", "-o", "app", ".")
	out, err := exec.Command(script, "app").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "example.com/lib has no license file") {
		t.Errorf("got %v, and the output ends with:\n%s", err, out[max(0, len(out)-300):])
	}
}

func TestATagMustMatchTheVersionThatTheProgramReports(t *testing.T) {
	need(t, "make")
	// If the check lets it pass, GO=false ends the release before it removes dist.
	out, err := exec.Command("make", "-C", "..", "release", "RELEASE_TAG=v0.0.1", "GO=false").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "v0.0.1 would report its version as") {
		t.Errorf("got %v:\n%s", err, out)
	}
}

func TestTheWorkflowsAreValid(t *testing.T) {
	need(t, "actionlint")
	workflows, err := filepath.Glob("../.github/workflows/*.yml")
	if len(workflows) == 0 {
		t.Fatalf("found no workflows: %v", err)
	}
	run(t, "actionlint", workflows...)
}
