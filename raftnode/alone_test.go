package raftnode

import (
	"testing"
	"time"
)

func TestASingleNodeNeedsNoElectionTimeout(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, func(c *Config) { c.ElectionTimeout = time.Hour })
	c.closeAll()
	c.open(0)
	c.awaitReady()
}
