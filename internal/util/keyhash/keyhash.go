// Package keyhash converts a secret, such as an API key, into a rate-limit key that is safe for operators to see. Every
// front end must use the same hash so that a caller has the same bucket on all of them.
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
