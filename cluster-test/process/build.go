package process

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"syscall"
)

// Build returns the path of an up-to-date program of this module, such as "cmd/rlstore". All tests share bin/ with make
// build, because linking takes seconds.
func Build(pkg string) (file string, err error) {
	goMod, err := runGo("", "env", "GOMOD")
	if err != nil {
		return "", fmt.Errorf("finding the module: %w", err)
	}
	root := filepath.Dir(strings.TrimSpace(goMod))
	// Without the lock, another test could start half a file. os.Open would make go test repeat the test whenever
	// anything changes in the root, such as .git.
	lock, err := syscall.Open(root, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return "", fmt.Errorf("opening %s: %w", root, err)
	}
	defer syscall.Close(lock)
	if err := syscall.Flock(lock, syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("locking %s: %w", root, err)
	}
	file = filepath.Join(root, "bin", path.Base(pkg))
	// go build would touch a program that is up to date, and go test would then repeat the other tests that run it.
	if isStale, _ := runGo(root, "list", "-C", root, "-f", "{{.Stale}}", "./"+pkg); isStale != "false\n" {
		if _, err := runGo(root, "build", "-C", root, "-o", file, "./"+pkg); err != nil {
			return "", fmt.Errorf("building %s: %w", pkg, err)
		}
	}
	return file, dependOnSources(root, pkg)
}

// dependOnSources looks at each source file of a program. go test notices that, and doesn't reuse the test's result once
// one of them has changed. It notices nothing in TestMain.
func dependOnSources(root, pkg string) error {
	const sources = `{{if and .Module .Module.Main}}{{$dir := .Dir}}{{$dir}}
{{range .GoFiles}}{{$dir}}/{{.}}
{{end}}{{range .EmbedFiles}}{{$dir}}/{{.}}
{{end}}{{end}}`
	files, err := runGo(root, "list", "-C", root, "-deps", "-f", sources, "./"+pkg)
	if err != nil {
		return fmt.Errorf("listing the sources of %s: %w", pkg, err)
	}
	for file := range strings.Lines(files + filepath.Join(root, "go.mod")) {
		if _, err := os.Stat(strings.TrimSuffix(file, "\n")); err != nil {
			return err
		}
	}
	return nil
}

// runGo runs the go command with the settings of make build, and returns its standard output.
func runGo(root string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("go", args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0", "GOBIN="+root+"/bin"), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w\n%s", err, &stderr)
	}
	return string(out), nil
}
