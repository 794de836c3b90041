package deploy

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// unitStarts runs the commands of the unit as systemd would, and reports whether 'systemctl start' would succeed.
// make hosts does that with systemd itself.
func unitStarts(t *testing.T, settings string) bool {
	file := filepath.Join(t.TempDir(), "rlstore.yaml")
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	unit := strings.NewReplacer("/usr/bin/rlstore", rlstore, "/etc/rlstore/rlstore.yaml", file).
		Replace(run(t, "cat", "package/rlstore.service"))
	command := func(key string) *exec.Cmd {
		line := regexp.MustCompile(`(?m)^` + key + `=(.*)`).FindStringSubmatch(unit)
		if line == nil {
			return exec.Command("true")
		}
		return exec.Command("sh", "-c", "exec "+line[1])
	}
	node := command("ExecStart")
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- node.Wait() }()
	defer func() {
		node.Process.Kill()
		<-ended
	}()
	post := command("ExecStartPost")
	post.Env = append(os.Environ(), fmt.Sprint("MAINPID=", node.Process.Pid))
	return post.Run() == nil
}

func TestTheUnitStartsOnlyIfItsNodeDoes(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { taken.Close() })
	const anyPort = "http-addr: 127.0.0.1:0\n" // so the unit can't ask the node, as behind some wrappers
	for name, tt := range map[string]struct {
		settings string
		want     bool
	}{
		"a node without its peers": {anyPort, true},
		"a misspelled setting":     {anyPort + "audit_log: log", false},
		"a missing key":            {anyPort + "certs-dir: /no/such/directory", false},
		"a taken port":             {"http-addr: " + taken.Addr().String(), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			common := "bootstrap-expect: 3\nraft-addr: 127.0.0.1:0\ndata-dir: " + t.TempDir() + "\n"
			if got := unitStarts(t, common+tt.settings); got != tt.want {
				t.Errorf("the start succeeds: %v, want %v", got, tt.want)
			}
		})
	}
}
