//go:build check

package faults

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// The sandbox is a set of Linux namespaces in which this process is root. Each node gets its own network namespace
// and a small disk there. The kernel removes all of that when the process ends.

const sandboxEnv = "RLSTORE_FAULTS_SANDBOX"

// sandboxed reports whether this process runs in the sandbox.
var sandboxed = os.Getenv(sandboxEnv) != ""

// setUpSandbox creates a bridge with the callers' address, and a private place for the names of namespaces.
const setUpSandbox = `mount -t tmpfs none /run
ip link set lo up
ip link add eth0 up type bridge
ip addr add ` + callersIP + `/24 dev eth0
`

// enterSandbox runs this program again in the sandbox. It returns if it is there already, or if the machine
// doesn't allow that.
func enterSandbox() {
	args := []string{"unshare", "--map-root-user", "--net", "--mount", "sh", "-ec"}
	probe := exec.Command(args[0], append(args[1:], setUpSandbox+"tc -V")...)
	if sandboxed || probe.Run() != nil {
		return
	}
	args = slices.Concat(args, []string{setUpSandbox + `exec "$0" "$@"`}, os.Args)
	panic(syscall.Exec(probe.Path, args, append(os.Environ(), sandboxEnv+"=1")))
}

// host is a node or the callers in the sandbox.
type host struct {
	namespace string // "" for the callers, who are in this process
	ip        string
}

const callersIP = "10.87.0.200"

var callersHost = host{ip: callersIP}

func hostOf(n *process.Node) host { return host{n.ID, "10.87.0." + strings.TrimPrefix(n.ID, "n")} }

// sh runs a shell script on a host.
func (c *cluster) sh(on host, format string, args ...any) {
	command := []string{"sh", "-ec", fmt.Sprintf(format, args...)}
	if on.namespace != "" {
		command = append([]string{"ip", "netns", "exec", on.namespace}, command...)
	}
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		c.t.Errorf("%q: %v: %s", command, err, out)
	}
}

// isolate gives each node its own host and a small disk, until the test ends.
func (c *cluster) isolate() {
	var join []string
	for _, n := range c.nodes {
		n.HTTP, n.Raft = hostOf(n).ip+":8101", hostOf(n).ip+":9101"
		join = append(join, n.Raft)
	}
	for _, n := range c.nodes {
		h := hostOf(n)
		c.sh(callersHost, "ip netns add %s", n.ID)
		c.sh(callersHost, "ip link add to-%[1]s master eth0 up type veth peer name eth0 netns %[1]s", n.ID)
		c.sh(h, "ip link set lo up; ip link set eth0 up; ip addr add %s/24 dev eth0", h.ip)
		c.sh(callersHost, "mkdir %[1]q; mount -t tmpfs -o size=96m,mode=700 none %[1]q", n.Dir) // more than it needs
		c.t.Cleanup(func() {
			if c.t.Failed() {
				c.report(os.CopyFS(n.Dir+".kept", os.DirFS(n.Dir)))
			}
			c.sh(callersHost, "umount %q; ip link del to-%[2]s; ip netns del %[2]s; ip neigh flush all", n.Dir, n.ID)
		})
		// The last value of a flag wins. Only the test uses this network, so it needs no certificates.
		flags := []string{
			"--http-addr=" + n.HTTP, "--raft-addr=" + n.Raft, "--join=" + strings.Join(join, ","), "--insecure=true",
		}
		n.Bin, n.Args = "ip", slices.Concat([]string{"netns", "exec", n.ID, n.Bin}, n.Args, flags)
	}
}

// link is one direction between two hosts.
type link struct{ from, to host }

// between returns the links from all hosts of a to all hosts of b.
func between(a, b []host) (links []link) {
	for _, from := range a {
		for _, to := range b {
			if from != to {
				links = append(links, link{from, to})
			}
		}
	}
	return links
}

func bothWays(a, b []host) []link { return append(between(a, b), between(b, a)...) }

// cut loses all packets on these links for a while, as if a cable was unplugged. It gives each sender an unused
// hardware address for the receiver.
func (c *cluster) cut(links []link, d time.Duration) {
	for _, l := range links {
		c.sh(l.from, "ip neigh replace %s lladdr 02:00:00:00:00:99 dev eth0 nud permanent", l.to.ip)
	}
	time.Sleep(d)
	for _, l := range links {
		c.sh(l.from, "ip neigh del %s dev eth0", l.to.ip)
	}
}

// throttle lets a host send only 24 KiB/s for a while. That is enough for heartbeats, but not for requests.
func (c *cluster) throttle(h host, d time.Duration) {
	c.sh(h, "tc qdisc add dev eth0 root tbf rate 192kibit burst 4kb latency 3s")
	time.Sleep(d)
	c.sh(h, "tc qdisc del dev eth0 root")
}
