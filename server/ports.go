package server

import (
	"cmp"
	"net"

	"github.com/rlstore/rlstore/internal/util/port"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// openPorts listens on all ports, and puts their actual addresses into the configuration.
func (b *builder) openPorts() (err error) {
	cfg := &b.cfg
	if b.httpListener == nil {
		if b.httpListener, err = port.Listen("http", cfg.HTTPAddr, net.KeepAliveConfig{}); err != nil {
			return err
		}
	}
	if b.raftListener == nil {
		if b.raftListener, err = port.Listen("raft", cfg.RaftAddr, mesh.KeepAlive); err != nil {
			return err
		}
	}
	if cfg.RedisAddr != "" {
		if b.redisListener, err = port.Listen("redis", cfg.RedisAddr, net.KeepAliveConfig{}); err != nil {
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

// AddressInUseError means that another process listens on one of a node's addresses.
type AddressInUseError = port.InUseError
