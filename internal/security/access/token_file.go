package access

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/rlstore/rlstore/internal/util/bounded"
)

// minFileToken is the minimum length of a token that an operator chooses, so that nobody can guess it.
const minFileToken = 20

// likeToken matches the cluster's tokens, and what the manual's commands generate: hex digits or base64.
var likeToken = regexp.MustCompile(`rls_[A-Z2-7]{20}|^\s*([\w+]{20,}|[\w+/]{20,}=+)\s*$`)

// Decoder returns a file's text as UTF-8. It is a parameter because the Go client links no other module.
type Decoder func(file []byte) ([]byte, error)

// readFile reads a file of tokens. Its error doesn't repeat a path that seems to be the token itself.
func readFile(path string, decode Decoder) (string, error) {
	file, err := bounded.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrPermission) && likeToken.MatchString(path) {
		return "", errors.New("there is no such file, and its name looks like a token, so it isn't shown; " +
			"write the token to a file, and pass that file's path")
	}
	if err == nil {
		file, err = decode(file)
	}
	return strings.TrimSpace(string(file)), err
}

// IsWord reports whether a token has only printable ASCII characters and no spaces, so that a header can carry it.
func IsWord(token string) bool {
	return !strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' })
}

// ReadClientToken returns the token in a client's token file.
func ReadClientToken(path string, decode Decoder) (string, error) {
	token, err := readFile(path, decode)
	switch {
	case err != nil:
		return "", fmt.Errorf("cannot read the token file: %w", err)
	case token == "":
		return "", fmt.Errorf("the token file %s is empty", path)
	case !IsWord(token):
		return "", fmt.Errorf("the token in %s must be a single word without spaces, saved as UTF-8", path)
	}
	return token, nil
}

// ReadTokens returns the hash of each line's token in a file, or nil if path is "". flag names the file in errors.
func ReadTokens(flag, path string, decode Decoder) (hashes [][sha256.Size]byte, _ error) {
	if path == "" {
		return nil, nil
	}
	text, err := readFile(path, decode)
	if err != nil {
		name := strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(flag, "--"), "-file"), "-", " ")
		return nil, fmt.Errorf("cannot read the %s: %w", name, err)
	}
	for _, token := range lineBreaks.Split(text, -1) {
		if len(token) < minFileToken || !IsWord(token) {
			return nil, fmt.Errorf("%s: %s must contain one line with a random token of at least %d "+
				"characters, without spaces, for each token", flag, path, minFileToken)
		}
		hashes = append(hashes, Hash(token))
	}
	return hashes, nil
}

var lineBreaks = regexp.MustCompile(`\s*\n\s*`)

// ReadTokenFile is like [ReadTokens] for a file with one token.
func ReadTokenFile(flag, path string, decode Decoder) (*[sha256.Size]byte, error) {
	hashes, err := ReadTokens(flag, path, decode)
	if hashes == nil {
		return nil, err
	}
	if len(hashes) > 1 {
		return nil, fmt.Errorf("%s: %s must contain one line, but has %d", flag, path, len(hashes))
	}
	return &hashes[0], nil
}
