package proxy

import (
	"bytes"
	"encoding/base64"
	"errors"
	"net/http"
	"regexp"
	"slices"
)

// NTLM and Negotiate log in a connection rather than a request, so whoever used it next would be served as that user.

var connectionScheme = regexp.MustCompile(`(?i)^(?:NTLM|Negotiate|Kerberos)\s*(\S*)`)

func logsInConnection(r *http.Request) bool {
	return slices.ContainsFunc(r.Header["Authorization"], connectionScheme.MatchString) ||
		slices.ContainsFunc(r.Header["Proxy-Authorization"], connectionScheme.MatchString)
}

var errNTLM = errors.New("NTLM needs a connection of its own for each user, which rlstore edge doesn't provide; " +
	"use Kerberos, or a login that is sent with each request")

// continuesNTLM reports whether res is a challenge that can be answered only on the same connection. The browser would
// otherwise ask for the password again and again.
func continuesNTLM(res *http.Response) bool {
	if res.StatusCode != http.StatusUnauthorized {
		return false
	}
	return slices.ContainsFunc(res.Header["Www-Authenticate"], func(challenge string) bool {
		match := connectionScheme.FindStringSubmatch(challenge)
		if match == nil {
			return false
		}
		token, _ := base64.StdEncoding.DecodeString(match[1])
		return bytes.Contains(token, []byte("NTLMSSP\x00"))
	})
}
