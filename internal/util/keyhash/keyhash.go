// Package keyhash turns a secret, such as an API key, into a key that operators may see. All ways in must agree on it,
// so that they share a caller's bucket.
package keyhash

import (
	"crypto/sha256"
	"encoding/hex"
)

// Of returns the first 32 hex digits of a key's SHA-256, or "" for an empty key.
func Of(key string) string {
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:16])
}
