package server

import (
	"cmp"
	"fmt"
	"net"

	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/port"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// WithDockerHost lets callers without an access token use the name host.docker.internal.
func WithDockerHost() Option {
	return func(b *builder) { b.trustsDockerHost = true }
}

// openPorts listens on all ports, and puts their actual addresses into the configuration.
func (b *builder) openPorts() (err error) {
	cfg := &b.cfg
	if b.httpListener == nil {
		if b.httpListener, err = b.listen("http", cfg.HTTPAddr, net.KeepAliveConfig{}); err != nil {
			return err
		}
	}
	if b.raftListener == nil {
		if b.raftListener, err = b.listen("raft", cfg.RaftAddr, mesh.KeepAlive); err != nil {
			return err
		}
	}
	if cfg.RedisAddr != "" {
		if b.redisListener, err = b.listen("redis", cfg.RedisAddr, net.KeepAliveConfig{}); err != nil {
			return err
		}
		cfg.RedisAddr = b.redisListener.Addr().String()
	}
	if cfg.PprofAddr != "" {
		if b.pprofListener, err = port.Listen("pprof", cfg.PprofAddr, net.KeepAliveConfig{}); err != nil {
			return err
		}
	}
	cfg.HTTPAdvertise = cmp.Or(cfg.HTTPAdvertise, cfg.Scheme()+b.httpListener.Addr().String())
	cfg.RaftAdvertise = cmp.Or(cfg.RaftAdvertise, b.raftListener.Addr().String())
	return nil
}

// listen opens a port for other machines. It warns if a host name leads to a loopback address: Debian gives a
// machine's own name 127.0.1.1.
func (b *builder) listen(name, addr string, keepAlive net.KeepAliveConfig) (net.Listener, error) {
	l, err := port.Listen(name, addr, keepAlive)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(addr)
	if ip := l.Addr().(*net.TCPAddr).IP; ip.IsLoopback() && !clientip.IsLoopback(host) {
		warning := fmt.Sprintf("%s resolves to %s on its own machine, so other machines can't reach --%s-addr; "+
			"use the machine's IP address there, or correct /etc/hosts", host, ip, name)
		b.log.Warn(warning)
		b.portWarnings = append(b.portWarnings, warning)
	}
	return l, nil
}

// AddressInUseError means that another process listens on one of a node's addresses.
type AddressInUseError = port.InUseError
