package process

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
)

// The kernel doesn't give ports in this range to outgoing connections, which could otherwise take
// a node's port while it is down.
const (
	portMin = 12_000
	portMax = 32_000
)

// FreeAddr returns an unused loopback address, and reserves it until this process ends: it keeps
// the UDP port of the same number, which nodes don't need, so that parallel runs skip it.
func FreeAddr() string { return fmt.Sprint("127.0.0.1:", FreePorts(1)) }

// FreePorts is like [FreeAddr] for n consecutive ports, and returns the first.
func FreePorts(n int) int {
	for range 1000 {
		first := portMin + rand.IntN(portMax-portMin-n)
		reserved := 0
		for reserved < n && reserve(fmt.Sprint("127.0.0.1:", first+reserved)) {
			reserved++
		}
		if reserved == n {
			return first
		}
	}
	panic("there is no free port")
}

// reserve reports whether it could reserve an address.
func reserve(addr string) bool {
	reservation, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	if !IsFree(addr) {
		reservation.Close()
		return false
	}
	reservations.Store(addr, reservation)
	return true
}

// IsFree reports whether nothing listens on a loopback address. It doesn't try to listen there: a child process that
// starts at that moment would inherit the socket, and keep the port in use until it executes its program.
func IsFree(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// reservations keeps the UDP sockets reachable, so that the garbage collector doesn't close them.
var reservations sync.Map
