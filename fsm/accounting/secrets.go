package accounting

import (
	"encoding/binary"
	"slices"

	"github.com/dchest/siphash"

	"github.com/rlstore/rlstore/internal/wire"
)

// signer signs with SipHash-2-4, which is made for short messages.
type signer wire.Secret

func (s *signer) Sign(message []byte) uint64 {
	return siphash.Hash(binary.LittleEndian.Uint64(s[:]), binary.LittleEndian.Uint64(s[8:]), message)
}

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
