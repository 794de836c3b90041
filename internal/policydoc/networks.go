package policydoc

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/yamltext"
)

// ParseNetworks reads a block list. Each line has one address or network: alone, in a column of a table, or in a JSON
// object. Comments begin with # or ;. It returns each network once, in the form of [api.Override.Network], or the first
// errors.
func ParseNetworks(file []byte) (networks []string, errs []api.FieldError) {
	const maxErrors = 10 // a failed download is a page of them
	text, problem := yamltext.ToUTF8(file)
	if problem != nil {
		return nil, []api.FieldError{*problem}
	}
	seen := map[string]bool{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")) // lists that were joined keep their marks
		entry, err := entryOf(line, networks == nil && errs == nil)
		if err == nil && entry == "" {
			continue
		}
		network, invalid := policy.ParseNetwork(entry)
		if err = cmp.Or(err, invalid); err != nil {
			if errs = append(errs, api.FieldError{Line: i + 1, Message: api.AsProblem(err).Detail}); len(errs) == maxErrors {
				break
			}
		} else if name := network.String(); !seen[name] {
			seen[name], networks = true, append(networks, name)
		}
	}
	switch {
	case errs != nil:
		return nil, errs
	case networks == nil:
		return nil, []api.FieldError{{Message: "the list has no network; write one on each line, such as 192.0.2.0/24"}}
	}
	return networks, nil
}

var (
	listColumn   = regexp.MustCompile(` *"(?:[^"]|"")*"|#.*|[^,;\t"#]+`)
	withCount    = regexp.MustCompile(`^\d+ +(\S+)$|^(\S+) +\d+$`)
	likeAddress  = regexp.MustCompile(`(?i)^(\d+(\.\d+){3}|[\da-f:]*::|([\da-f]+:){7})`) // it may have a mistake
	addressTitle = regexp.MustCompile(`(?i)^[a-z_ -]*(ip|addr|cidr|net)[\w -]*$`)
	maskTitle    = regexp.MustCompile(`(?i)mask|prefix.?len`)
)

// entryOf returns the part of a line that should be a network, or "" if the line isn't meant to have one.
func entryOf(line string, mayBeHeader bool) (string, error) {
	if strings.HasPrefix(line, "{") {
		return entryOfObject(line)
	}
	plain := line
	if comment := strings.IndexAny(line, "#;"); comment >= 0 {
		plain = strings.TrimSpace(line[:comment])
	}
	if _, ok := policy.NetworkOfKey(plain); ok || plain == "" {
		return plain, nil
	}
	columns := columnsOf(line)
	addresses := slices.DeleteFunc(slices.Clone(columns), func(c string) bool { return !likeAddress.MatchString(c) })
	switch addresses = slices.Compact(addresses); {
	case len(columns) == 0, strings.HasPrefix(line, "sep="): // a spreadsheet's empty row, or its hint
		return "", nil
	case len(addresses) == 1:
		return addresses[0], nil
	case len(addresses) > 1: // a range, or the attacker and its target
		return "", api.NewProblem(api.InvalidRequest,
			"the line has several addresses; keep one column, and write a range as a network such as 192.0.2.0/24")
	case !mayBeHeader || !isHeader(columns):
		return plain, nil
	case maskTitle.MatchString(line):
		return "", api.NewProblem(api.InvalidRequest, "the masks have a column of their own; write 192.0.2.0/24 in one")
	}
	return "", nil
}

// columnsOf splits a line at commas, semicolons and tabs. It leaves out empty columns, and a count beside an address.
func columnsOf(line string) (columns []string) {
	for _, column := range listColumn.FindAllString(line, -1) {
		if strings.HasPrefix(column, "#") {
			break
		}
		column = strings.TrimSpace(strings.Trim(column, ` "'`))
		if column != "" {
			columns = append(columns, withCount.ReplaceAllString(column, "$1$2"))
		}
	}
	return columns
}

// isHeader reports whether these are the titles of columns, rather than an entry with a mistake.
func isHeader(columns []string) bool {
	isValue := func(c string) bool { return c == "" || '0' <= c[0] && c[0] <= '9' || strings.Contains(c, ":") }
	return !slices.ContainsFunc(columns, isValue) && (len(columns) > 1 || addressTitle.MatchString(columns[0]))
}

// entryOfObject is [entryOf] for JSON Lines. It doesn't read the field network, because an override has that.
func entryOfObject(line string) (string, error) {
	var object struct{ Type, CIDR, IP string }
	err := json.Unmarshal([]byte(line), &object)
	entry := strings.TrimSpace(cmp.Or(object.CIDR, object.IP))
	if err != nil || entry == "" && object.Type != "metadata" { // Spamhaus ends its lists with that
		return "", api.NewProblem(api.InvalidRequest, "the line must be one JSON object with the field cidr or ip")
	}
	return entry, nil
}
