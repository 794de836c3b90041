package proxy

import (
	"maps"
	"net/http"
	"strings"
)

// cleanHeaders runs before the check, so that the policies and the application see the same request.
func cleanHeaders(r *http.Request, v visitor) {
	h := r.Header
	// "Connection: X-Api-Key" would remove the key after the check. Upgrades other than WebSocket, such as h2c, would
	// carry any number of requests for one token. nginx can't send "Connection: Upgrade" with keepalive unless it has a
	// map, so Upgrade alone is enough.
	delete(h, "Connection")
	if strings.EqualFold(h.Get("Upgrade"), "websocket") && r.ContentLength == 0 {
		h.Set("Connection", "Upgrade")
	}

	delete(h, "Forwarded")
	if !v.viaProxy { // the application trusts us as its proxy
		const prefix = "X-Forwarded-"
		maps.DeleteFunc(h, func(name string, _ []string) bool {
			return len(name) > len(prefix) && looksAlike(name[:len(prefix)], prefix)
		})
	}
	hasManyMounts := len(valuesOf(h, mountHeaders)) > len(mountHeaders) // each would cost a pass over the path
	if !v.viaProxy || hasManyMounts {
		maps.DeleteFunc(h, func(name string, _ []string) bool { return isAnyOf(name, mountHeaders) })
	}
	for _, name := range []string{"X-Forwarded-For", "X-Real-Ip"} {
		dropAliases(h, name)
		delete(h, name)
		if v.address.IsValid() {
			h[name] = []string{v.address.String()}
		}
	}
}

// dropAliases removes spellings such as X_Api_Key, which PHP and uWSGI would read in place of the checked header.
func dropAliases(h http.Header, checked string) {
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return looksAlike(name, checked) && !strings.EqualFold(name, checked)
	})
}

// looksAlike reports whether two header names differ only in case and punctuation.
func looksAlike(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if asInCGI(a[i]) != asInCGI(b[i]) {
			return false
		}
	}
	return true
}

func asInCGI(c byte) byte {
	switch {
	case 'a' <= c && c <= 'z':
		return c - 'a' + 'A'
	case 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		return c
	}
	return '_'
}
