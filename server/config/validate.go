package config

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/raftnode/archive"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/server/redis"
)

// Validate returns all errors of a configuration, one line each. The defaults must have been
// filled in.
func (c Config) Validate() error {
	v := validator{Config: c}
	v.checkNode()
	v.checkAddresses()
	v.checkRedisScripts()
	v.checkTLS()
	v.checkCluster()
	v.checkBackups()
	v.checkReporting()
	if len(v.errs) == 0 && !c.Insecure {
		v.checkExposure()
	}
	return errors.Join(v.errs...)
}

// validator collects the errors of a configuration.
type validator struct {
	Config
	errs []error
}

// report records err, unless it is nil, along with where the setting came from.
func (v *validator) report(setting string, err error) {
	if err == nil {
		return
	}
	for _, s := range v.settings() {
		if advice := human.FindLookalike(fmt.Sprint(s.Value())); s.Name == setting && advice != "" {
			err = fmt.Errorf("%w; %s", err, advice)
		}
	}
	v.errs = append(v.errs, fmt.Errorf("%s: %w", v.origins[setting].label(setting), err))
}

func (v *validator) reportf(setting, format string, args ...any) {
	v.report(setting, fmt.Errorf(format, args...))
}

func (v *validator) checkNode() {
	if err := api.CheckNodeID(v.NodeID); v.NodeID != "" && err != nil {
		v.reportf("node-id", "%s", api.AsProblem(err).Detail)
	}
	if v.Zone != "" && api.CheckNodeID(v.Zone) != nil {
		v.reportf("zone", "invalid name %.80q; use 1 to %d of A-Z, a-z, 0-9, '.', '_' and '-'", v.Zone, api.MaxNodeID)
	}
	if v.DataDir == "" {
		v.reportf("data-dir", "a node needs a directory for its data")
	}
	if d := v.FsyncInterval; d != 0 && (d < 10*time.Millisecond || d > 10*time.Second) {
		v.reportf("fsync-interval", "%v is out of range; use 10ms to 10s, or 0 to wait for the disk at every take", d)
	}
}

func (v *validator) checkAddresses() {
	if d := v.HTTPIdleTimeout; d < minIdleTimeout {
		v.reportf("http-idle-timeout", "%v is too short; use at least %v, because clients reuse idle connections", d, minIdleTimeout)
	}
	errHTTP, errRaft := checkAddr(v.HTTPAddr, defaultHTTPAddr), checkAddr(v.RaftAddr, defaultRaftAddr)
	v.report("http-addr", errHTTP)
	v.report("raft-addr", errRaft)
	if v.RedisAddr != "" {
		v.report("redis-addr", checkAddr(v.RedisAddr, "127.0.0.1:6379"))
	}
	if v.PprofAddr != "" {
		v.report("pprof-addr", checkAddr(v.PprofAddr, "127.0.0.1:6060"))
	}
	if errHTTP == nil && errRaft == nil && addrsConflict(v.HTTPAddr, v.RaftAddr) {
		v.reportf("raft-addr",
			"%s conflicts with http-addr, which is %s; they need different ports", v.RaftAddr, v.HTTPAddr)
	}
	if errHTTP == nil {
		v.checkAdvertised("http", v.HTTPAddr, v.HTTPAdvertise, checkURL)
	}
	if errRaft == nil {
		v.checkAdvertised("raft", v.RaftAddr, v.RaftAdvertise, checkRaftAddr)
	}
	if v.Scheme() == "https://" && strings.HasPrefix(v.HTTPAdvertise, "http://") {
		v.reportf("http-advertise", "%s cannot be used, because the API has a certificate and speaks only HTTPS; "+
			"use https://", v.HTTPAdvertise)
	}
}

// checkAdvertised checks the address at which others reach a port. It defaults to the listen address, so the mistake
// may be in that setting.
func (v *validator) checkAdvertised(port, listen, advertised string, check func(string) error) {
	host, _, _ := net.SplitHostPort(listen)
	switch {
	case advertised == "": // the node doesn't know its port yet
	case isUnspecified(host) && strings.TrimPrefix(advertised, v.Scheme()) == listen:
		v.reportf(port+"-addr", "%s means all of this machine's addresses; "+
			"set --%s-advertise to the one that others should use", listen, port)
	default:
		v.report(port+"-advertise", check(advertised))
	}
}

func (v *validator) checkRedisScripts() {
	_, err := redis.ParseScripts(v.RedisScripts)
	v.report("redis-script", err)
}

func (v *validator) checkTLS() {
	if (v.HTTPTLSCert == "") != (v.HTTPTLSKey == "") {
		v.reportf("http-tls-cert", "it must be used together with http-tls-key")
	}
	if v.TLSMigrate && !v.HasHTTPTLS() {
		v.reportf("tls-migrate", "there are no certificates; set --certs-dir")
	}
	v.report("cluster-name", certs.CheckClusterName(v.ClusterName))
}

func (v *validator) checkCluster() {
	if v.BootstrapExpect < 0 {
		v.reportf("bootstrap-expect",
			"%d is negative; use the number of nodes that start the cluster, or 0", v.BootstrapExpect)
	}
	for _, a := range v.Join {
		v.report("join", checkRaftAddr(a))
	}
	if v.Shards < 1 || v.Shards > member.MaxInitialShards {
		v.reportf("shards", "%d is out of range; use 1 to %d", v.Shards, member.MaxInitialShards)
	}
}

func (v *validator) checkBackups() {
	v.report("backup-to", archive.CheckDestination(v.BackupTo))
	if v.BackupInterval < time.Second && v.BackupInterval != archive.Off {
		v.reportf("backup-interval", "%v is too short; use at least 1s, or off", v.BackupInterval)
	}
	if v.BackupKeep <= 0 && v.BackupKeep != archive.Off {
		v.reportf("backup-keep", "%v is too short; use a duration such as 7d, or off", v.BackupKeep)
	}
}

func (v *validator) checkReporting() {
	_, err := v.DenialsBytes()
	v.report("denials-size", err)
	if v.UIKeyLength < 0 {
		v.reportf("ui-key-length", "%d is negative; use 0 to show whole keys", v.UIKeyLength)
	}
	if !slices.Contains([]string{"debug", "info", "warn", "error"}, v.LogLevel) {
		v.reportf("log-level", "%q is not debug, info, warn or error", v.LogLevel)
	}
	if v.LogFormat != "text" && v.LogFormat != "json" {
		v.reportf("log-format", "%q is not text or json", v.LogFormat)
	}
}

// checkExposure requires certificates and tokens on addresses that other machines can reach.
func (v *validator) checkExposure() {
	const exposed = "other machines can reach %s, but it has no certificate. " +
		"Create one with 'rlstore cert' and set --certs-dir, or set --insecure if only trusted machines can connect"
	name, addr := "http-addr", v.HTTPAddr
	if isLoopback(addr) && v.RedisAddr != "" {
		name, addr = "redis-addr", v.RedisAddr
	}
	switch {
	case !isLoopback(addr) && !v.HasHTTPTLS():
		v.reportf(name, exposed, addr)
	case !isLoopback(addr) && v.RootTokenFile == "" && !disk.AuthEnabled(v.DataDir):
		v.reportf(name, "other machines can reach %s, but requests don't need a token. "+
			"Write a random admin token to a file and set --root-token-file, "+
			"or set --insecure if only trusted machines can connect", addr)
	case !isLoopback(v.RaftAddr) && v.CertsDir == "":
		v.reportf("raft-addr", exposed, v.RaftAddr)
	case v.PprofAddr != "" && !isLoopback(v.PprofAddr):
		v.reportf("pprof-addr", "other machines can reach %s, and profiles need no token. "+
			"Use a loopback address, or set --insecure if only trusted machines can connect", v.PprofAddr)
	}
}

// checkAddr checks that addr is host:port with a numeric port. The host may be empty.
func checkAddr(addr, example string) error {
	host, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil || strings.ContainsAny(host, " /@?#") {
		return fmt.Errorf("%q is not host:port, such as %s", addr, example)
	}
	return nil
}

func checkRaftAddr(addr string) error { return checkReachable(addr, defaultRaftAddr) }

// checkReachable checks that others can connect to addr.
func checkReachable(addr, example string) error {
	if err := checkAddr(addr, example); err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(addr)
	switch {
	case isUnspecified(host):
		return fmt.Errorf("nobody can connect to %q; add a host name or an IP address", addr)
	case hasPortZero(addr):
		return fmt.Errorf("nobody can connect to port 0 in %q; use the real port", addr)
	}
	return nil
}

// checkURL is checkReachable for a URL.
func checkURL(base string) error {
	u, err := url.Parse(base)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return fmt.Errorf("%q is not host:port or a URL such as http://10.0.0.1:8101", base)
	}
	if *u != (url.URL{Scheme: u.Scheme, Host: u.Host}) {
		return fmt.Errorf("%q has more than a scheme, a host and a port; remove the rest", base)
	}
	addr := u.Host
	if u.Port() == "" {
		addr = net.JoinHostPort(u.Hostname(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	}
	return checkReachable(addr, defaultHTTPAddr)
}

// isUnspecified reports whether host means all addresses of the machine.
func isUnspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.Unmap().IsUnspecified()
}

// isLoopback reports whether only this machine can reach addr.
func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return clientip.IsLoopback(host)
}

func hasPortZero(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	n, perr := strconv.ParseUint(port, 10, 16)
	return err == nil && perr == nil && n == 0
}

// addrsConflict reports whether a node can't listen on both addresses.
func addrsConflict(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a)
	hostB, portB, _ := net.SplitHostPort(b)
	return portA == portB && !hasPortZero(a) && (hostA == hostB || isUnspecified(hostA) || isUnspecified(hostB))
}
