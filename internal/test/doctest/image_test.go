//go:build check

package doctest

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// The Dockerfile's first stage needs a registry, so the test compiles the program itself and builds only the
// later stages. The node runs as the image's user, in the image's /data.
func TestTheImageRunsAHealthyNode(t *testing.T) {
	testutil.NeedProgram(t, "buildah")
	if os.Getuid() != 0 {
		t.Skip("this needs root")
	}
	t.Parallel()
	dir, stage := t.TempDir(), t.TempDir()
	buildah := func(args ...string) *exec.Cmd {
		global := []string{"--storage-driver=vfs", "--root=" + dir + "/storage", "--runroot=" + dir + "/run"}
		cmd := exec.Command("buildah", append(global, args...)...)
		cmd.Env = append(os.Environ(), "BUILDAH_ISOLATION=chroot", "TMPDIR="+dir) // a killed one leaves files there
		return cmd
	}
	must := func(cmd *exec.Cmd) []byte {
		t.Helper()
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %v\n%s%s", cmd.Args, err, out, stderr.Bytes())
		}
		return out
	}

	testutil.Must(t, os.MkdirAll(stage+"/out/data", 0o755))
	testutil.Must(t, os.WriteFile(stage+"/out/ca-certificates.crt", nil, 0o644))
	_, err := os.ReadDir("../../../cmd/rlstore") // so that go test drops its cached result when the command changes
	testutil.Must(t, err)
	bin, err := process.Build("cmd/rlstore")
	testutil.Must(t, err)
	must(exec.Command("cp", bin, stage+"/out/rlstore"))
	testutil.DependOn(t, "../../../deploy/package")
	list := exec.Command("deploy/package/licenses.sh", stage+"/out/rlstore")
	list.Dir = "../../.."
	licenses := must(list)
	testutil.Must(t, os.WriteFile(stage+"/out/LICENSES.txt", licenses, 0o644))
	_, last, ok := strings.Cut(testutil.ReadFile(t, "../../../Dockerfile"), "\nFROM scratch")
	if !ok {
		t.Fatal("the Dockerfile's last stage is not FROM scratch")
	}
	file := filepath.Join(dir, "Dockerfile")
	testutil.Must(t, os.WriteFile(file, []byte("FROM scratch"+last), 0o600))
	buildContext := "--build-context=build=" + stage
	must(buildah("build", "--format=docker", buildContext, "--tag=rlstore", "--file="+file, stage))
	must(buildah("build", buildContext, "--target=rlstore-ratelimit", "--tag=ratelimit", "--file="+file, stage))
	must(buildah("from", "--name=service", "ratelimit"))
	help := must(buildah("run", "service", "--", "/bin/ratelimit", "--help"))
	if !bytes.HasPrefix(help, []byte("Run a replacement")) {
		t.Errorf("/bin/ratelimit is not the ratelimit command:\n%s", help)
	}
	must(buildah("from", "--name=node", "rlstore"))
	for _, container := range []string{"service", "node"} {
		root := strings.TrimSpace(string(must(buildah("mount", container))))
		if testutil.ReadFile(t, root+"/LICENSES.txt") != string(licenses) {
			t.Errorf("the %s's image lacks the licenses", container)
		}
	}
	var image struct {
		Docker struct {
			Config struct {
				Entrypoint, Cmd []string
				Healthcheck     struct{ Test []string }
			}
		}
	}
	testutil.Must(t, json.Unmarshal(must(buildah("inspect", "node")), &image))
	config := image.Docker.Config

	// The container shares this machine's network, where the default ports may be in use.
	http, raft := process.FreeAddr(), process.FreeAddr()
	run := append([]string{"run", "node", "--"}, config.Entrypoint...)
	run = append(run, config.Cmd...)
	node := buildah(append(run, "--bootstrap-expect=1", "--http-addr="+http, "--raft-addr="+raft)...)
	var log bytes.Buffer
	node.Stdout, node.Stderr = &log, &log
	node.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	testutil.Must(t, node.Start())
	inNode := func(args ...string) *exec.Cmd {
		return buildah(append([]string{"run", "--env=RLSTORE_ENDPOINTS=http://" + http, "node", "--"}, args...)...)
	}
	stop := sync.OnceFunc(func() {
		syscall.Kill(-node.Process.Pid, syscall.SIGKILL)
		node.Wait()
	})
	defer stop()
	var out []byte
	healthy := poll.Within(t.Context(), 2*time.Minute, 200*time.Millisecond, func() bool {
		out, err = inNode(config.Healthcheck.Test[1:]...).CombinedOutput()
		return err == nil
	})
	if !healthy {
		stop() // it writes the log
		t.Fatalf("the node is not healthy: %v: %s\n%s", err, out, log.Bytes())
	}

	// The image's user can write only to /data, as with a read-only root. A CSV export needs a temporary file.
	apply := inNode("/rlstore", "policy", "apply", "-f", "-")
	apply.Stdin = strings.NewReader("{name: api, limits: [{algorithm: fixed_window, rate: 9, per: month, keep: 1}]}")
	must(apply)
	must(inNode("/rlstore", "take", "api", "acme"))
	testutil.Contains(t, "the export", string(must(inNode("/rlstore", "usage", "list", "api", "-o", "csv"))), "acme")
}
