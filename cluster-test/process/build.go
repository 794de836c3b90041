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
	goMod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("finding the module: %w", err)
	}
	root, err := os.Open(filepath.Dir(strings.TrimSpace(string(goMod))))
	if err != nil {
		return "", err
	}
	defer root.Close()
	if err := syscall.Flock(int(root.Fd()), syscall.LOCK_EX); err != nil { // or another test could start half a file
		return "", fmt.Errorf("locking %s: %w", root.Name(), err)
	}
	file = filepath.Join(root.Name(), "bin", path.Base(pkg))
	build := exec.Command("go", "build", "-o", file, "./"+pkg)
	build.Dir, build.Env = root.Name(), append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", pkg, err, out)
	}
	return file, nil
}
