package policydoc

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// elementsOf returns the entries of a list that is one JSON value, or nil if the text is something else.
func elementsOf(text string) (iter.Seq[listRow], error) {
	value := strings.TrimSpace(text)
	isValid := json.Valid([]byte(value))
	switch {
	case !isValid && strings.HasPrefix(value, "{\n"):
		return nil, api.NewProblem(api.InvalidRequest, "the list is not one valid JSON object; check that it is complete")
	case !isValid || value[0] != '[' && value[0] != '{':
		return nil, nil
	case value[0] == '[':
		return rowsOfArrays(text, value), nil
	}
	arrays := map[string]string{}
	err := findArrays(arrays, nil, value)
	if whole := (listRow{line: 1, text: value}); isEntry(whole) || len(arrays) == 0 && err == nil {
		return slices.Values([]listRow{whole}), nil
	} else if err != nil {
		return nil, err
	}
	return joinArrays(text, arrays)
}

// rowsOfArrays iterates over the elements of arrays that are parts of text.
func rowsOfArrays(text string, arrays ...string) iter.Seq[listRow] {
	return func(yield func(listRow) bool) {
		offset := 0
		for _, array := range arrays {
			line := 1 + strings.Count(text[:strings.Index(text, array)], "\n")
			dec := json.NewDecoder(strings.NewReader(array))
			_, _ = dec.Token() // the text is valid, so this is [ or null
			for element := (json.RawMessage{}); dec.More() && dec.Decode(&element) == nil; {
				before, after, _ := strings.Cut(array, string(element))
				row := listRow{line: line + strings.Count(before, "\n"), text: string(element), offset: offset}
				if !yield(row) {
					return
				}
				line, array = row.line+strings.Count(row.text, "\n"), after
				offset += len(element)
			}
		}
	}
}

// maxListDepth bounds the objects around an array, because each is parsed again.
const maxListDepth = 8

var (
	ipVersion     = regexp.MustCompile(`(?i)(ip)?v[46]|ip[46]|[46]"$|[_"-]`)
	quotedAddress = regexp.MustCompile(`"` + strings.Replace(likeAddress.String(), "^", "", 1))
	verdict       = regexp.MustCompile(`(?i)allow|deny|block|ban|white|black`)
)

// findArrays collects the arrays with addresses, by their quoted paths. One such as "deny" counts even if it is empty, or
// its opposite would be taken for the list.
func findArrays(found map[string]string, path []string, value string) error {
	var object map[string]json.RawMessage
	if value[0] == '[' || value == "null" {
		name := fmt.Sprintf("%q", strings.Join(path, "."))
		if verdict.MatchString(name) || quotedAddress.MatchString(value) {
			found[name] = value
		}
	} else if len(path) < maxListDepth && json.Unmarshal([]byte(value), &object) == nil {
		for _, name := range slices.Sorted(maps.Keys(object)) {
			field, lower := string(object[name]), strings.ToLower(name)
			isMask := maskField.MatchString(lower) && field[0] != '['
			if (isMask || negationField.MatchString(lower)) && !unset.MatchString(strings.Trim(field, `"`)) {
				return api.NewProblem(api.InvalidRequest, "field %.40q changes what the list means; pass only its networks", name)
			}
			if err := findArrays(found, append(path, name), field); err != nil {
				return err
			}
		}
	}
	return nil
}

// joinArrays rejects arrays whose names differ by more than the IP version, because they may mean different things.
func joinArrays(text string, arrays map[string]string) (iter.Seq[listRow], error) {
	var values []string
	names := slices.Sorted(maps.Keys(arrays))
	for _, name := range names {
		if !strings.EqualFold(ipVersion.ReplaceAllString(name, ""), ipVersion.ReplaceAllString(names[0], "")) {
			return nil, api.NewProblem(api.InvalidRequest,
				"the file has several lists: %.400s; pass only the one that you mean, for example with jq", describe.And(names))
		}
		values = append(values, arrays[name])
	}
	rows := rowsOfArrays(text, values...)
	if !startsWithEntry(rows) {
		return nil, api.NewProblem(api.InvalidRequest, "no element of %.80s is an address, or has a field such as cidr "+
			"or ip; extract the addresses, for example with jq", names[0])
	}
	return rows, nil
}

// startsWithEntry reports whether one of the first rows is an entry.
func startsWithEntry(rows iter.Seq[listRow]) bool {
	for row := range rows {
		if isEntry(row) || row.offset > maxPreamble {
			return row.offset <= maxPreamble
		}
	}
	return false
}

func isEntry(row listRow) bool {
	e, err := entryOfJSON(row)
	return err == nil && likeAddress.MatchString(e.address)
}

// entryOfJSON reads a string or an object. It doesn't read the field network, because an override has that.
func entryOfJSON(row listRow) (e listEntry, _ error) {
	var o struct {
		Type, CIDR, IP, IPAddress, Address, Prefix, IPv4Prefix, IPv6Prefix string

		SnakeAddress string `json:"ip_address"`
		SnakePrefix  string `json:"ip_prefix"`
		SnakeIPv4    string `json:"ipv4_prefix"`
		SnakeIPv6    string `json:"ipv6_prefix"`
	}
	var fields map[string]json.RawMessage
	for _, target := range []any{&o.IP, &o, &fields} {
		_ = json.Unmarshal([]byte(row.text), target) // what has another type stays empty
	}
	e.fields = map[string]string{}
	for name, raw := range fields {
		value := string(raw)
		_ = json.Unmarshal(raw, &value)
		e.fields[strings.ToLower(name)] = strings.TrimSpace(value)
	}
	// If there are several prefixes, the result is no network, so none is skipped silently.
	prefix := strings.Join([]string{o.Prefix, o.SnakePrefix, o.IPv4Prefix, o.SnakeIPv4, o.IPv6Prefix, o.SnakeIPv6}, " ")
	e.address = strings.TrimSpace(cmp.Or(o.CIDR, o.IP, o.SnakeAddress, o.IPAddress, o.Address, prefix))
	if e.address == "" && o.Type != "metadata" { // Spamhaus ends its lists with that
		return e, api.NewProblem(api.InvalidRequest,
			"the entry must be an address, or one JSON object with the field cidr or ip")
	}
	return e, nil
}
