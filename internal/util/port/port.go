// Package port opens the listeners of nodes and edges, with errors that name the flag to change.
package port

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
)

// InUseError means that another process listens on one of our addresses.
type InUseError struct {
	Name string // "http", "raft", "redis", "proxy" or "pprof"
	Addr string
}

func (e *InUseError) Error() string {
	return fmt.Sprintf("the %s address %s is in use by another process; stop it or set --%[1]s-addr", e.Name, e.Addr)
}

// Listen opens a TCP listener. name is the prefix of its flag, such as "http" for --http-addr.
func Listen(name, addr string, keepAlive net.KeepAliveConfig) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: keepAlive}
	l, err := lc.Listen(context.Background(), "tcp", addr)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, &InUseError{name, addr}
	case err != nil:
		return nil, fmt.Errorf("cannot listen on the %s address: %w", name, err)
	}
	return l, nil
}
