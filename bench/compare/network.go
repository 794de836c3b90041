package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// networkScript creates the namespaces $1-0 to $1-2, and a fourth with a bridge. This machine gets the link $1 to that bridge. The
// addresses are from the range for benchmarks, of RFC 2544.
const networkScript = `
ip netns add "$1"
ip -n "$1" link add hub up type bridge
ip link add "$1" up type veth peer name callers netns "$1"
ip -n "$1" link set callers master hub up
ip addr add 198.18.77.254/24 dev "$1"
for i in 0 1 2; do
	ip netns add "$1-$i"
	ip -n "$1" link add "node$i" up master hub type veth peer name eth0 netns "$1-$i"
	ip -n "$1-$i" addr add "198.18.77.$((i + 1))/24" dev eth0
	ip -n "$1-$i" link set eth0 up
	ip -n "$1-$i" link set lo up
	ip netns exec "$1-$i" iptables --flush
done
`

// network gives each of three nodes a network namespace, in which we can drop its packets. Its value is the start of their names.
type network string

// checkNetwork returns the reason why this machine can't have a network, or nil.
func checkNetwork() error {
	if os.Geteuid() != 0 {
		return errors.New("only root can create network namespaces")
	}
	w, err := newNetwork()
	return errors.Join(err, w.close())
}

// newNetwork returns a network that must be closed, even after an error.
func newNetwork() (network, error) {
	w := network(fmt.Sprint("rlstore", os.Getpid()))
	return w, w.run(networkScript)
}

func (w network) close() error {
	return w.run(`ip link delete "$1" || true; for n in "$1-0" "$1-1" "$1-2" "$1"; do ip netns delete "$n" || true; done`)
}

func (w network) run(script string) error {
	cmd := exec.Command("sh", "-ec", script, "sh", string(w))
	cmd.Env = append(os.Environ(), "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot change the network: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

func (network) ip(node int) string { return fmt.Sprint("198.18.77.", node+1) }

// adopt moves nodes that haven't been started into the namespaces.
func (w network) adopt(nodes process.Cluster) {
	var pairs []string
	for i, n := range nodes {
		for _, addr := range []*string{&n.HTTP, &n.Raft} {
			moved := w.ip(i) + ":" + portOf(*addr)
			pairs, *addr = append(pairs, *addr, moved), moved
		}
	}
	moves := strings.NewReplacer(pairs...)
	for i, n := range nodes {
		for a, arg := range n.Args {
			n.Args[a] = moves.Replace(arg)
		}
		n.Bin, n.Args = "ip", slices.Concat([]string{"netns", "exec", fmt.Sprint(w, "-", i), n.Bin}, n.Args)
		n.Env = append(n.Env, "RLSTORE_INSECURE=true") // there are no certificates
	}
}

// drop makes a node drop the packets that arrive and match a rule of iptables.
func (w network) drop(node int, rule string) error {
	return w.run(fmt.Sprintf(`ip netns exec "$1-%d" iptables --append INPUT %s --jump DROP`, node, rule))
}

func (w network) heal() error {
	return w.run(`for i in 0 1 2; do ip netns exec "$1-$i" iptables --flush; done`)
}
