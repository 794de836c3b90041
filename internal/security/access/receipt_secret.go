package access

import (
	"crypto/rand"

	"github.com/rlstore/rlstore/internal/wire/formats"
)

// NewReceiptSecret returns the random key with which a cluster seals receipts once it uses a format, or nil if that
// format has no seals. The node that proposes the format calls it.
func NewReceiptSecret(format uint8) []byte {
	if !formats.SealedReceipts.In(format) {
		return nil
	}
	secret := make([]byte, 16)
	rand.Read(secret)
	return secret
}
