package server

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"strings"

	"github.com/rlstore/rlstore/internal/access"
)

// minRootToken is the minimum length of a root token. Anyone who guesses it can do everything.
const minRootToken = 20

// readRootToken returns the SHA-256 of the token in a file, or nil if path is "".
func readRootToken(path string) (*[sha256.Size]byte, error) {
	if path == "" {
		return nil, nil
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the root token: %w", err)
	}
	token := string(bytes.TrimSpace(b))
	if len(token) < minRootToken || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return nil, fmt.Errorf("--root-token-file: %s must contain one line with a random token of at least %d "+
			"characters, without spaces", path, minRootToken)
	}
	hash := access.Hash(token)
	return &hash, nil
}
