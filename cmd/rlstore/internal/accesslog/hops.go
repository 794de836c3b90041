package accesslog

import (
	"bytes"
	"slices"

	"github.com/rlstore/rlstore/internal/util/clientip"
)

const (
	reasonFewHops = "the line lists fewer addresses than there are proxies; check --proxies"
	reasonBadHop  = "the chosen entry in the list of addresses is not an IP address; check --proxies"
)

// unloggedPeer stands for the last hop if a line has only X-Forwarded-For, as in Traefik's common format.
var unloggedPeer = []byte("(not logged)")

// Hops says how callers were chosen from lists of addresses.
type Hops struct {
	Lists        int64  // lines with several addresses
	List, Chosen string // the first of them, and its caller
	Singles      int64  // lines with only one address, although there are several proxies
}

func endsInAddress(list []byte) bool {
	last := bytes.TrimSpace(list[bytes.LastIndexByte(list, ',')+1:])
	return len(last) > 1 && clientip.Parse(string(last)).IsValid()
}

// caller returns the key in a field. In a list of addresses, it counts Fields.Proxies from the right, as /v1/check
// does. Callers can forge all entries to the left of that one.
func (f *file) caller(key *field) (value []byte, reason string) {
	isList := bytes.IndexByte(key.value, ',') >= 0
	if !key.isAddress && !key.isHeader && !(isList && key.label() != "key" && isAddressList(key.value)) {
		return key.value, ""
	}
	hops, proxies := &f.log.Hops, max(1, f.log.Fields.Proxies)
	if !isList && proxies == 1 && (key.isHeader || !f.forwarded.isSet()) {
		return key.value, "" // most lines
	}
	list := f.allHops(key, proxies)
	if bytes.IndexByte(list, ',') < 0 {
		if proxies > 1 {
			hops.Singles++
		}
		return key.value, ""
	}
	rest := list
	for range proxies {
		if rest == nil {
			return nil, reasonFewHops
		}
		i := bytes.LastIndexByte(rest, ',')
		if value, rest = bytes.TrimSpace(rest[i+1:]), rest[:max(i, 0)]; i < 0 {
			rest = nil
		}
	}
	if _, known := f.log.keyIndex[string(value)]; !known && (isList || proxies > 1) && !endsInAddress(value) {
		return nil, reasonBadHop
	}
	if hops.Lists++; hops.Lists == 1 {
		hops.List, hops.Chosen = string(list), string(value)
	}
	return value, ""
}

// allHops returns X-Forwarded-For as the server would pass it on: with its own peer at the end.
func (f *file) allHops(key *field, proxies int) []byte {
	before, last := f.forwarded.value, key.value
	hasPeer := func(list []byte) bool { // Envoy logs the header after it has added its peer
		return sameAddress(list[bytes.LastIndexByte(list, ',')+1:], f.envoysPeer.value)
	}
	switch {
	case key.isHeader && proxies > 1 && !hasPeer(last):
		before, last = last, unloggedPeer
	case !key.isAddress || bytes.Equal(before, last) && bytes.ContainsRune(last, ','):
		return last
	case proxies > 1 && f.peer.isSet(): // the server has already replaced its peer's address in key
		if last = f.peer.value; !f.forwarded.isSet() && !sameAddress(key.value, last) {
			before = key.value
		}
	case bytes.ContainsRune(last, ','):
		return last
	case key.label() == "downstream_remote_address" && hasPeer(before):
		return before
	}
	if len(before) == 0 || string(before) == "-" {
		return last
	}
	f.hops = append(append(append(f.hops[:0], before...), ", "...), last...)
	return f.hops
}

func sameAddress(a, b []byte) bool {
	address := clientip.Parse(string(bytes.TrimSpace(a)))
	return address.IsValid() && address == clientip.Parse(string(b))
}

func hasAddress(list []byte) bool {
	return slices.ContainsFunc(bytes.Split(list, []byte(",")), endsInAddress)
}

func isAddressList(list []byte) bool {
	return !slices.ContainsFunc(bytes.Split(list, []byte(",")), func(e []byte) bool { return !endsInAddress(e) })
}
