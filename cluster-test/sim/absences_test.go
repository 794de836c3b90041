//go:build check

package sim

import (
	"regexp"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// logged counts the lines in the logs of all nodes that match a pattern.
func (c scene) logged(pattern string) int {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	return len(regexp.MustCompile(pattern).FindAll(c.log.buf.Bytes(), -1))
}

func TestEachNodeLogsOnceThatAMemberIsSilentAndOnceThatItIsBack(t *testing.T) {
	const silent, back = `WARN msg="a node has been unresponsive`, `INFO msg="a node is responding again"`
	setup{nodes: 4}.run(t, func(t *testing.T, c scene) {
		n := c.nodes[3]
		n.kill(false)
		time.Sleep(8 * time.Second)
		testutil.Equal(t, "warnings after 8 s", c.logged(silent), 0)
		time.Sleep(4 * time.Second)
		testutil.Equal(t, "warnings after 12 s", c.logged(silent+".* peer=n4"), 3)
		time.Sleep(18 * time.Second)
		testutil.Must(t, n.start())
		testutil.Must(t, c.waitReady(c.nemesis))

		n.gone = true
		c.finishRemovals()
		time.Sleep(12 * time.Second) // the removed node must not blame the others either
		n.kill(false)
		time.Sleep(12 * time.Second)
		testutil.Equal(t, "all warnings", c.logged(silent), 3)
		testutil.Equal(t, "returns", c.logged(back+".* peer=n4.* away=3[01]s"), 3)
		testutil.Equal(t, "all returns", c.logged(back), 3)
	})
}
