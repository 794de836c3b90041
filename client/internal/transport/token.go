package transport

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// loadToken loads the token for the Authorization header. It rejects a token that can't be sent in a header,
// which would otherwise look like an unresponsive node.
func (t *Transport) loadToken() error {
	token, err := t.readToken()
	if err != nil || token == "" {
		return err
	}
	if !access.IsWord(token) {
		return errors.New("the token must be a single word of ASCII characters, without spaces")
	}
	t.authorization.Store(&[]string{"Bearer " + token})
	return nil
}

// readToken returns the configured token without a byte order mark. The caller may have read Token from a file, too.
func (c Config) readToken() (string, error) {
	if c.TokenFile == "" {
		return strings.TrimPrefix(c.Token, "\ufeff"), nil
	}
	if c.Token != "" {
		return "", errors.New("WithToken and WithTokenFile can't be combined")
	}
	trimMark := func(file []byte) ([]byte, error) { return bytes.TrimPrefix(file, []byte("\ufeff")), nil }
	return access.ReadClientToken(c.TokenFile, trimMark)
}

// ReloadTokenWith sets the source of a replacement for a rejected token. Call it before the first request.
func (t *Transport) ReloadTokenWith(read func() (string, error)) { t.readToken = read }

// checkToken returns an error if the token must not be sent to this address.
func (t *Transport) checkToken(to *url.URL) error {
	if t.authorization.Load() == nil || t.cfg.PlainToken || to.Scheme == "https" {
		return nil
	}
	if clientip.IsLoopback(to.Hostname()) {
		return nil
	}
	return fmt.Errorf("the token was not sent to %s, because others on the network could read it. Use https. "+
		"If something else encrypts the connection, such as a service mesh, "+
		"use --plain-token (in Go: client.WithPlainToken)",
		to.Redacted())
}

// tokenChanged reloads the token file, and reports whether its token differs from the rejected one.
func (t *Transport) tokenChanged(rejected *[]string) bool {
	if rejected == nil { // a client without a token may not trust the node with one
		return false
	}
	if err := t.loadToken(); err != nil {
		t.cfg.Logger.Warn("rlstore: a node rejected the token, and no replacement is available", "error", err)
		return false
	}
	return !slices.Equal(*t.authorization.Load(), *rejected)
}
