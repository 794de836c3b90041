// Package keyhash converts a secret, such as an API key, into a rate-limit key that is safe for operators to see. Every
// front end must use the same hash so that a caller has the same bucket on all of them.
package keyhash

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
)

// Of returns the first 32 hex digits of the SHA-256 of a key's [UsualSpelling], or "" for an empty key.
func Of(key string) string {
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(UsualSpelling(key)))
	return hex.EncodeToString(sum[:16])
}

// UsualSpelling rewrites credentials such as "bearer  k" as "Bearer k". Servers accept both, so a caller could
// otherwise get a bucket for each spelling. Other schemes have no single usual spelling, and stay as they are.
func UsualSpelling(key string) string {
	end := strings.IndexAny(key, " \t")
	for _, scheme := range [...]string{"Bearer", "Basic"} {
		if end == len(scheme) && strings.EqualFold(key[:end], scheme) {
			return scheme + " " + strings.TrimLeft(key[end:], " \t")
		}
	}
	return key
}

// OfBearer returns the hash of an Authorization header with key as its bearer token, or "" if key may have a scheme.
func OfBearer(key string) string {
	if strings.ContainsAny(key, " \t") {
		return ""
	}
	return Of("Bearer " + key)
}

// secretSuffixes omits a bare "key", which also ends names such as X-Tenant-Key.
var secretSuffixes = []string{
	"authorization", "cookie", "token", "secret", "password",
	"apikey", "accesskey", "authkey", "privatekey", "secretkey", "subscriptionkey",
}

var withoutSeparators = strings.NewReplacer("-", "", "_", "")

// IsSecretHeader reports whether a header's name says that it holds credentials, as Authorization and X-Api-Key do.
func IsSecretHeader(name string) bool {
	name = withoutSeparators.Replace(strings.ToLower(name))
	return slices.ContainsFunc(secretSuffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}
