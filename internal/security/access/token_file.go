package access

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
)

// minFileToken is the minimum length of a token that an operator chooses, so that nobody can guess it.
const minFileToken = 20

// likeToken matches the cluster's tokens, and what the manual's commands generate: hex digits or base64.
var likeToken = regexp.MustCompile(`rls_[A-Z2-7]{20}|^\s*([\w+]{20,}|[\w+/]{20,}=+)\s*$`)

// ReadFile reads a file of tokens. Its error doesn't repeat a path that seems to be the token itself.
func ReadFile(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrPermission) && likeToken.MatchString(path) {
		return nil, errors.New("there is no such file, and its name looks like a token, so it isn't shown; " +
			"write the token to a file, and pass that file's path")
	}
	return text, err
}

// ReadTokens returns the hash of each line's token in a file, or nil if path is "". flag names the file in errors.
func ReadTokens(flag, path string) (hashes [][sha256.Size]byte, _ error) {
	if path == "" {
		return nil, nil
	}
	text, err := ReadFile(path)
	if err != nil {
		name := strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(flag, "--"), "-file"), "-", " ")
		return nil, fmt.Errorf("cannot read the %s: %w", name, err)
	}
	for _, token := range lineBreaks.Split(strings.TrimSpace(string(text)), -1) {
		if len(token) < minFileToken || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return nil, fmt.Errorf("%s: %s must contain one line with a random token of at least %d "+
				"characters, without spaces, for each token", flag, path, minFileToken)
		}
		hashes = append(hashes, Hash(token))
	}
	return hashes, nil
}

var lineBreaks = regexp.MustCompile(`\s*\n\s*`)

// ReadTokenFile is like [ReadTokens] for a file with one token.
func ReadTokenFile(flag, path string) (*[sha256.Size]byte, error) {
	hashes, err := ReadTokens(flag, path)
	if hashes == nil {
		return nil, err
	}
	if len(hashes) > 1 {
		return nil, fmt.Errorf("%s: %s must contain one line, but has %d", flag, path, len(hashes))
	}
	return &hashes[0], nil
}
