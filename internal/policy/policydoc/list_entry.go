package policydoc

import (
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// listEntry is what a row of a block list says, in any of its forms.
type listEntry struct {
	address string            // "" if the row isn't meant to have one
	fields  map[string]string // by their names in lower case
}

// subnetField has the length of the prefix in Fastly's exports.
const subnetField = "subnet"

var (
	maskField   = regexp.MustCompile(`mask($|[^e])|^(subnet|wildcard)$|(prefix|cidr|net).?(len|bits|size|prefix|suffix)`)
	lengthField = regexp.MustCompile(`^(prefix|bits|len|length|cidr)$`) // it may also mean something else
	endField    = regexp.MustCompile(
		`^(ip|addr|address|range|[ _-])*(end|last|to|stop|max|range)(ip|addr|address|range|[ _-])*$`)
	negationField = regexp.MustCompile(
		`^(is.?)?(not|negat(e|ed|ion)|inver(t|ted|se)|exclu(de|ded|des|sions)|except(ions?)?)$`)
	unset = regexp.MustCompile(`(?i)^(0|f|false|n|no|null|none|-|\[\])?$`)
)

// network returns the entry's network, or an error if another field gives it a different meaning.
func (e listEntry) network() (netip.Prefix, error) {
	text, subnet := e.address, asLength(e.fields[subnetField])
	meansNone := subnet == "0" && strings.Trim(text, "0.:") != ""
	_, notAlone := netip.ParseAddr(text)
	if _, err := strconv.Atoi(subnet); err == nil && !meansNone && notAlone == nil {
		text += "/" + subnet
	}
	network, err := policy.ParseNetwork(text)
	if err != nil && text != e.address {
		return network, api.NewProblem(api.InvalidRequest, "field %q: %s", subnetField, api.AsProblem(err).Detail)
	} else if err != nil {
		return network, err
	}
	for _, name := range slices.Sorted(maps.Keys(e.fields)) {
		var problem string
		switch value := e.fields[name]; {
		case unset.MatchString(value):
		case negationField.MatchString(name):
			problem = "a list can't have exceptions; remove the entry, and any network that contains it"
		case endField.MatchString(name) && endsBeyond(network, value):
			problem = "the entry is a range; write it as networks, such as 192.0.2.0/24"
		case isOtherMask(network, name, value):
			problem = masksApart
		}
		if problem != "" {
			return network, api.NewProblem(api.InvalidRequest, "field %.40q: %s", name, problem)
		}
	}
	return network, nil
}

// asLength turns "/24" and "24.0" into "24".
func asLength(value string) string { return strings.TrimSuffix(strings.TrimPrefix(value, "/"), ".0") }

// endsBeyond accepts an address, or a range with a hyphen.
func endsBeyond(network netip.Prefix, value string) bool {
	end, err := netip.ParseAddr(strings.TrimSpace(value[strings.LastIndex(value, "-")+1:]))
	return err == nil && !network.Contains(end) && network.Addr().Less(end)
}

func isOtherMask(network netip.Prefix, name, value string) bool {
	if !maskField.MatchString(name) && !(lengthField.MatchString(name) && network.IsSingleIP()) {
		return false
	}
	if bits, err := strconv.Atoi(asLength(value)); err == nil {
		masked, err := network.Addr().Prefix(bits)
		isOtherLength := strings.HasPrefix(name, "len") && masked.Addr() != network.Addr() // such as a packet's
		return err == nil && bits != network.Bits() && !isOtherLength
	}
	if other, err := netip.ParsePrefix(value); err == nil {
		return other.Addr() == network.Addr() && other != network && network.IsSingleIP()
	}
	isMask := strings.Contains(name, "mask") || name == "wildcard" || strings.HasPrefix(value, "255.")
	return isMask && network.IsSingleIP() && value != "255.255.255.255"
}
