package webhook

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/internal/text/textfile"
)

// Secrets are the keys that sign requests. There are several while one replaces another.
type Secrets [][]byte

const (
	maxSecretFile = 1024 // bytes
	minSecret     = 24   // bytes that the standard asks for

	howToCreate = `create a secret with: echo "whsec_$(openssl rand -base64 32)"`
)

// ReadSecrets reads the file of --webhook-secret-file. It returns nil if path is empty. No error quotes a secret.
func ReadSecrets(path string) (Secrets, error) {
	if path == "" {
		return nil, nil
	}
	text, err := readStart(path)
	switch {
	case err != nil && strings.HasPrefix(path, "whsec_"):
		return nil, errors.New("--webhook-secret-file names no readable file; write the secret to a file, and pass its path")
	case err != nil:
		return nil, fmt.Errorf("cannot read --webhook-secret-file: %w", err)
	}
	secrets, err := ParseSecrets(string(text))
	if err != nil {
		return nil, fmt.Errorf("cannot use --webhook-secret-file %s: %w; %s", path, err, howToCreate)
	}
	return secrets, nil
}

func readStart(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxSecretFile+1))
}

// ParseSecrets reads one secret from each line.
func ParseSecrets(file string) (secrets Secrets, _ error) {
	if len(file) > maxSecretFile {
		return nil, fmt.Errorf("it has more than %d bytes", maxSecretFile)
	}
	text, err := textfile.Decode([]byte(file))
	if err != nil {
		return nil, err
	}
	for line := range strings.FieldsSeq(string(text)) {
		encoded, hasPrefix := strings.CutPrefix(line, "whsec_")
		key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
		if !hasPrefix || err != nil || len(key) == 0 {
			return nil, errors.New("each line must be whsec_ followed by base64")
		}
		secrets = append(secrets, key)
	}
	if secrets == nil {
		return nil, errors.New("it is empty")
	}
	return secrets, nil
}

// Warning says what to do if a secret is too short. Otherwise, it is empty.
func (s Secrets) Warning() string {
	if !slices.ContainsFunc(s, func(key []byte) bool { return len(key) < minSecret }) {
		return ""
	}
	return fmt.Sprintf("--webhook-secret-file has a secret of fewer than %d bytes, so others may guess it and forge webhooks; %s",
		minSecret, howToCreate)
}

// Sign returns the value of the webhook-signature header.
func (s Secrets) Sign(content []byte) string {
	var signatures []string
	for _, key := range s {
		mac := hmac.New(sha256.New, key)
		mac.Write(content)
		signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	return strings.Join(signatures, " ")
}

// Fingerprint lets nodes compare their secrets. It is empty if there are none.
func (s Secrets) Fingerprint() string {
	if s == nil {
		return ""
	}
	sum := sha256.Sum256(slices.Concat(s...))
	return hex.EncodeToString(sum[:4])
}
