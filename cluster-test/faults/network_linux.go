package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// namespaces has one network namespace per site, and one with a bridge between them. A cut link loses
// packets, so connections stay open, as if a cable was unplugged.
//
// All names start with nsPrefix and the runner's process id, so that later runs can remove what a killed
// one has left.
type namespaces struct {
	prefix string
	sites  int
	inside int // file descriptor of the callers' namespace
}

const (
	nsPrefix = "rlfaults-"
	subnet   = "10.87.0."
	// operator is the runner's address in the callers' namespace. No fault affects it.
	operator = subnet + "250"
	// nowhere is an unused hardware address. Packets to it are lost.
	nowhere = "02:00:00:00:00:99"
)

var runs atomic.Int64 // of this process, for unique names

// newNamespaces creates the network for n nodes and the callers. It needs root.
func newNamespaces(n int) (_ network, err error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("network namespaces need root")
	}
	ns := &namespaces{prefix: fmt.Sprintf("%s%d-%d-", nsPrefix, os.Getpid(), runs.Add(1)), sites: n + 1, inside: -1}
	defer func() {
		if err != nil {
			err = errors.Join(err, ns.close())
		}
	}()
	bridge := ns.prefix + "bridge"
	if err := ip("netns", "add", bridge); err != nil {
		return nil, err
	}
	if err := ip("-n", bridge, "link", "add", "br0", "type", "bridge"); err != nil {
		return nil, err
	}
	if err := ip("-n", bridge, "link", "set", "br0", "up"); err != nil {
		return nil, err
	}
	for site := range ns.sites {
		name, port := ns.name(site), "port"+strconv.Itoa(site)
		for _, args := range [][]string{
			{"netns", "add", name},
			{"link", "add", "eth0", "netns", name, "type", "veth", "peer", "name", port, "netns", bridge},
			{"-n", bridge, "link", "set", port, "master", "br0", "up"},
			{"-n", name, "link", "set", "lo", "up"},
			{"-n", name, "link", "set", "eth0", "up"},
			{"-n", name, "addr", "add", ns.host(site) + "/24", "dev", "eth0"},
		} {
			if err := ip(args...); err != nil {
				return nil, err
			}
		}
	}
	if err := ip("-n", ns.name(callers), "addr", "add", operator+"/24", "dev", "eth0"); err != nil {
		return nil, err
	}
	ns.inside, err = unix.Open(filepath.Join("/run/netns", ns.name(callers)), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	return ns, err
}

func ip(args ...string) error { return tool("ip", args...) }

func tool(name string, args ...string) error {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

func (ns *namespaces) name(site int) string { return ns.prefix + strconv.Itoa(site) }

func (ns *namespaces) host(site int) string {
	if site == callers {
		return subnet + "200"
	}
	return subnet + strconv.Itoa(site)
}

func (ns *namespaces) command(site int, name string, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", ns.name(site), name}, args...)...)
}

// dial connects from the operator's address. The thread that enters the namespace stays locked, so it ends
// with its goroutine.
func (ns *namespaces) dial(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if err = unix.Setns(ns.inside, unix.CLONE_NEWNET); err != nil {
			return
		}
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(operator)}}
		conn, err = d.DialContext(ctx, network, addr)
	}()
	<-done
	return conn, err
}

// setLink cuts a link by giving the sender a wrong hardware address for the receiver, or restores it.
func (ns *namespaces) setLink(from, to int, open bool) error {
	if open {
		return ip("-n", ns.name(from), "neigh", "del", ns.host(to), "dev", "eth0")
	}
	return ip("-n", ns.name(from), "neigh", "replace", ns.host(to), "lladdr", nowhere, "dev", "eth0", "nud", "permanent")
}

func (ns *namespaces) setSlow(site int, slow bool) error {
	if !slow {
		return tool("tc", "-n", ns.name(site), "qdisc", "del", "dev", "eth0", "root")
	}
	return tool("tc", "-n", ns.name(site), "qdisc", "add", "dev", "eth0", "root", "tbf",
		"rate", strconv.Itoa(8*slowLink)+"bit", "burst", "4kb", "latency", "3s")
}

func (ns *namespaces) about() string { return "network namespaces, " + subnet + "0/24" }

// close removes the namespaces. Their processes must have ended.
func (ns *namespaces) close() error {
	if ns.inside >= 0 {
		_ = unix.Close(ns.inside)
		ns.inside = -1
	}
	return removeNamespaces(func(name string) bool { return strings.HasPrefix(name, ns.prefix) })
}

func removeNamespaces(which func(name string) bool) error {
	list, err := os.ReadDir("/run/netns")
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var errs []error
	for _, e := range list {
		if which(e.Name()) {
			errs = append(errs, ip("netns", "del", e.Name()))
		}
	}
	return errors.Join(errs...)
}

// mountSmall mounts a disk of this size.
func mountSmall(path string, mib int) error {
	return unix.Mount(fmt.Sprintf("%s%d", nsPrefix, os.Getpid()), path, "tmpfs", 0, fmt.Sprintf("size=%dm,mode=700", mib))
}

func unmount(path string) error {
	deadline := time.Now().Add(readyWithin)
	for {
		err := unix.Unmount(path, 0)
		if !errors.Is(err, unix.EBUSY) || time.Now().After(deadline) {
			return err
		}
		<-time.After(20 * time.Millisecond) // the last process is still ending
	}
}

// sweep removes the namespaces and disks of killed runners.
func sweep() error {
	left := func(name string) bool {
		rest, ours := strings.CutPrefix(name, nsPrefix)
		pid, _, _ := strings.Cut(rest, "-")
		n, err := strconv.Atoi(pid)
		return ours && err == nil && errors.Is(unix.Kill(n, 0), unix.ESRCH)
	}
	err := removeNamespaces(left)
	mounts, _ := os.ReadFile("/proc/self/mounts")
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 1 && left(f[0]) {
			err = errors.Join(err, unix.Unmount(f[1], unix.MNT_DETACH))
		}
	}
	return err
}
