//go:build check

package membucket

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestBootTimeCountsSuspension runs this test again in a time namespace whose boot clock is a
// day ahead of its monotonic clock, as if the machine had been suspended.
func TestBootTimeCountsSuspension(t *testing.T) {
	const env, day = "RLSTORE_PRINT_BOOT_TIME", 24 * 3600 * second
	if os.Getenv(env) != "" {
		os.Stdout.WriteString("\nboot time " + strconv.FormatInt(int64(bootTime()), 10) + "\n")
		return
	}
	aDayLater := func(command ...string) *exec.Cmd {
		return exec.Command("unshare", append([]string{"--user", "--time", "--boottime", "86400"}, command...)...)
	}
	if out, err := aDayLater("true").CombinedOutput(); err != nil {
		t.Skipf("this needs the privilege to create a time namespace: %v: %s", err, out)
	}
	cmd := aDayLater(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), env+"=1")
	out, err := cmd.CombinedOutput()
	_, line, _ := strings.Cut(string(out), "\nboot time ")
	line, _, _ = strings.Cut(line, "\n")
	there, bad := strconv.ParseInt(line, 10, 64)
	if err != nil || bad != nil {
		t.Fatalf("cannot read the boot time from the child process (%v, %v): %s", err, bad, out)
	}
	if ahead := time.Duration(there) - bootTime(); ahead > day || ahead < day-3600*second {
		t.Errorf("the clock is ahead by %v instead of a day", ahead)
	}
}
