package access

import (
	"crypto/sha256"
	"fmt"
	"os"
	"strings"
)

// minFileToken is the minimum length of a token that an operator chooses, so that nobody can guess it.
const minFileToken = 20

// ReadTokenFile returns the hash of the token in a file, or nil if path is "". flag names the file in errors.
func ReadTokenFile(flag, path string) (*[sha256.Size]byte, error) {
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		name := strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(flag, "--"), "-file"), "-", " ")
		return nil, fmt.Errorf("cannot read the %s: %w", name, err)
	}
	token := strings.TrimSpace(string(text))
	if len(token) < minFileToken || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return nil, fmt.Errorf("%s: %s must contain one line with a random token of at least %d "+
			"characters, without spaces", flag, path, minFileToken)
	}
	return new(Hash(token)), nil
}
