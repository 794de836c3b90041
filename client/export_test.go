package client

import "github.com/rlstore/rlstore/client/internal/transport"

// KeysInMemory returns how many keys have a lease or a local bucket.
func KeysInMemory(c *Client) int { return c.memory.Stats().Keys }

// WithDial replaces the network, but not the client's own connections and streams.
func WithDial(dial transport.DialFunc) Option {
	return func(c *config) { c.transportConfig.Dial = dial }
}
