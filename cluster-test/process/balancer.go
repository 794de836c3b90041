package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// balancerConfig has no health checks, so it goes on sending connections to a bad node, as a real balancer does until it notices.
const balancerConfig = `global
  nbthread 1
defaults
  mode tcp
  timeout connect 5s
  timeout client 10m
  timeout server 10m
  option redispatch 1
listen nodes
  bind %s
  balance roundrobin
`

// StartBalancer starts HAProxy in TCP mode, with its files in dir, and returns its address. The first connection goes to the first of
// the targets, which are host:port.
func StartBalancer(ctx context.Context, dir string, targets ...string) (p *Process, addr string, err error) {
	addr = FreeAddr()
	config := fmt.Sprintf(balancerConfig, addr)
	for i, target := range targets {
		config += fmt.Sprintf("  server n%d %s\n", i, target)
	}
	readyAddr := FreeAddr() // a connection to addr would skip the first target in the rotation
	config += fmt.Sprintf("frontend ready\n  bind %s\n", readyAddr)
	file := filepath.Join(dir, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return nil, "", err
	}
	log := Log(file + ".log")
	if p, err = Start(exec.Command("haproxy", "-db", "-f", file), string(log)); err != nil {
		return nil, "", err
	}
	return p, addr, p.WaitFor(ctx, timeout, func(context.Context) error {
		if IsFree(readyAddr) {
			return fmt.Errorf("HAProxy is not listening: %s", log.Since(0))
		}
		return nil
	})
}
