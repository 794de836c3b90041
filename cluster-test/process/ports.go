package process

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// The kernel doesn't give ports in this range to outgoing connections, which could otherwise take
// a node's port while it is down.
const (
	portMin = 12_000
	portMax = 32_000
)

// FreeAddr returns an unused loopback address, and reserves it until this process ends: it keeps
// the UDP port of the same number, which nodes don't need, so that parallel runs skip it.
func FreeAddr() string {
	for range 1000 {
		addr := fmt.Sprintf("127.0.0.1:%d", portMin+rand.IntN(portMax-portMin))
		reservation, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		l, err := net.Listen("tcp", addr)
		if err != nil {
			reservation.Close()
			continue
		}
		l.Close()
		reservations.Store(addr, reservation)
		return addr
	}
	panic("there is no free port")
}

// reservations keeps the UDP sockets reachable, so that the garbage collector doesn't close them.
var reservations sync.Map
