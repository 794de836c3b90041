package policydoc

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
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
	seen, masks := map[string]bool{}, maskFinder{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")) // lists that were joined keep their marks
		entry, err := entryOf(line, networks == nil && errs == nil)
		if err == nil && entry == "" {
			masks.noteTitles(line)
			continue
		}
		masks.noteEntry(line, entry)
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
	case masks.found():
		return nil, []api.FieldError{{Message: masksApart + ", or remove the numbers if they are counts"}}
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

const masksApart = "the masks have a column of their own; write 192.0.2.0/24 in one"

var (
	lengthTitle = regexp.MustCompile(`(?i)^(prefix|bits|len|length|cidr)$`)
	nextNumber  = regexp.MustCompile(`^["' \t,;]+/?(\d{1,3})($|["' \t,;#])`)
)

// maskFinder tells a column of prefix lengths from one of counts. Only the whole list can show that.
type maskFinder struct {
	titles                      []string
	isTitled, isLike, isCounted bool
}

func (f *maskFinder) found() bool { return f.isTitled || f.isLike && !f.isCounted }

func (f *maskFinder) noteTitles(line string) {
	if columns := columnsOf(line); f.titles == nil && len(columns) > 1 {
		f.titles = columns
	}
}

func (f *maskFinder) noteEntry(line, entry string) {
	if f.titles != nil && !strings.Contains(entry, "/") {
		for i, column := range columnsOf(line) {
			_, err := strconv.Atoi(strings.TrimPrefix(column, "/"))
			f.isTitled = f.isTitled || err == nil && i < len(f.titles) && lengthTitle.MatchString(f.titles[i])
		}
	}
	_, rest, _ := strings.Cut(line, entry)
	bits := -1
	if m := nextNumber.FindStringSubmatch(rest); m != nil {
		bits, _ = strconv.Atoi(m[1])
	}
	fitsIPv4 := strings.HasSuffix(entry, ".0") && bits <= 32
	if bits >= 0 && (fitsIPv4 || strings.HasSuffix(entry, "::")) {
		f.isLike = true
	} else if bits != 32 && bits != 128 { // a single address says nothing
		f.isCounted = true
	}
}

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
		return "", api.NewProblem(api.InvalidRequest, masksApart)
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
