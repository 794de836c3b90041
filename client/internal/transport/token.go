package transport

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// loadToken loads the token for the Authorization header. It rejects a token that can't be sent in a header,
// which would otherwise look like an unresponsive node.
func (t *Transport) loadToken() error {
	token, from := t.cfg.Token, "the token"
	if t.cfg.TokenFile != "" {
		if token != "" {
			return errors.New("WithToken and WithTokenFile can't be combined")
		}
		text, err := access.ReadFile(t.cfg.TokenFile)
		if err != nil {
			return fmt.Errorf("cannot read the token file: %w", err)
		}
		token, from = strings.TrimSpace(string(text)), "the token in "+t.cfg.TokenFile
		if token == "" {
			return fmt.Errorf("the token file %s is empty", t.cfg.TokenFile)
		}
	} else if token == "" {
		return nil
	}
	isInvalid := func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }
	if strings.ContainsFunc(token, isInvalid) {
		return fmt.Errorf("%s must be a single word without spaces", from)
	}
	t.authorization.Store(&[]string{"Bearer " + token})
	return nil
}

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
	if t.cfg.TokenFile == "" {
		return false
	}
	if err := t.loadToken(); err != nil {
		t.cfg.Logger.Warn("rlstore: a node rejected the token, and no replacement is available", "error", err)
		return false
	}
	return !slices.Equal(*t.authorization.Load(), *rejected)
}
