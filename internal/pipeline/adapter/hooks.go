package adapter

// Hooks holds the entry points of a Go client that only rlstore's own programs use. The client embeds it, and it has no
// exported fields or methods, so it adds nothing to the client's API.
type Hooks struct {
	remote Remote
	store  Store
}

// NewHooks returns the hooks for a client to embed.
func NewHooks(remote Remote, store Store) Hooks { return Hooks{remote, store} }

func (h *Hooks) hooks() *Hooks { return h }

// Client is a *client.Client, which this package can't import.
type Client interface{ hooks() *Hooks }

// RemoteOf returns the entry point that an edge uses in place of a node's limiter.
func RemoteOf(c Client) Remote { return c.hooks().remote }

// StoreOf returns the store through which 'rlstore ratelimit' reaches the cluster.
func StoreOf(c Client) Store { return c.hooks().store }
