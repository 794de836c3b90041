package books

import (
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// Secrets has the secrets of the clusters whose backups a shard has inherited, oldest first, so that their receipts keep
// working. Captures share it, so it is replaced rather than changed.
type Secrets []wire.Secret

// maxSecrets allows for as many moves from one cluster to the next.
const maxSecrets = 16

// With returns s with another secret, unless that is 0.
func (s Secrets) With(secret wire.Secret) Secrets {
	if secret == (wire.Secret{}) || slices.Contains(s, secret) {
		return s
	}
	return append(slices.Clone(s[max(0, len(s)+1-maxSecrets):]), secret)
}
