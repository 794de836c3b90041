package policydoc

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/text/textfile"
	"github.com/rlstore/rlstore/internal/text/yamltext"
)

// ParseNetworks reads a block list. Each row has one address or network: alone, in a column of a table, or in JSON.
// Comments begin with # or ;. It returns each network once, in the form of [api.Override.Network], and warnings about
// what it has skipped, or else the first errors.
func ParseNetworks(file []byte) (networks []string, warnings, errs []api.FieldError) {
	const maxErrors = 10 // a failed download is a page of them
	decoded, problem := yamltext.ToUTF8(file)
	if problem != nil {
		return nil, nil, []api.FieldError{*problem}
	}
	text := strings.ReplaceAll(string(decoded), "\ufeff", "") // lists that were joined keep their marks
	var t listTable
	read := entryOfJSON
	rows, err := elementsOf(text)
	if err != nil {
		return nil, nil, []api.FieldError{{Message: api.AsProblem(err).Detail}}
	} else if rows == nil {
		if err := textfile.CheckLines(text); err != nil {
			return nil, nil, []api.FieldError{{Message: err.Error()}}
		}
		rows, read = rowsOf(text), t.read
		t.header = headerOf(rows)
	}
	seen := map[string]bool{}
	for row := range rows {
		if networks == nil && row.offset > maxPreamble {
			message := fmt.Sprintf("the first %d KiB have no network; write one on each line", maxPreamble>>10)
			return nil, nil, append(errs, api.FieldError{Line: row.line, Message: message})
		}
		entry, err := read(row)
		if err == nil && entry.address == "" {
			continue
		}
		network, invalid := entry.network()
		if err = cmp.Or(err, invalid); err != nil {
			errs = append(errs, api.FieldError{Line: row.line, Message: api.AsProblem(err).Detail})
			if len(errs) == maxErrors {
				break
			}
		} else if name := network.String(); !seen[name] {
			seen[name], networks = true, append(networks, name)
		}
	}
	switch {
	case errs != nil:
	case t.masks.found():
		errs = []api.FieldError{{Message: masksApart + ", or remove the numbers if they are counts"}}
	case networks == nil:
		errs = []api.FieldError{{Message: "the list has no network; write one on each line, such as 192.0.2.0/24"}}
	default:
		return networks, t.warnings, nil
	}
	return nil, t.warnings, errs
}

// maxPreamble is the most bytes of comments and titles above the first entry, so that a wrong file fails quickly.
const maxPreamble = 128 << 10

// listTable reads the rows of a list in order.
type listTable struct {
	header     listRow
	titles     string // the header, or else a comment above the entries that looks like one
	hasEntries bool
	masks      maskFinder
	warnings   []api.FieldError
}

func (t *listTable) warn(row listRow, message string) {
	t.warnings = append(t.warnings, api.FieldError{Line: row.line, Message: "warning: " + message})
}

// read is [entryOf] for a row that may also be the header, or a title above it.
func (t *listTable) read(row listRow) (listEntry, error) {
	if strings.HasPrefix(row.text, "{") {
		t.hasEntries = true
		return entryOfJSON(row)
	}
	if hidesAddress(row.text) {
		t.warn(row, "skipped an address inside a cell of several lines; if it is an entry, check the quotes")
	}
	if t.header.line > 0 && row.line > t.header.line {
		var isDoubtful bool
		if row.text, isDoubtful = asTableRow(row.text, t.header.text); isDoubtful {
			t.warn(row, "skipped as a comment; if it is a row of the table, put its first cell in quotes")
		}
	}
	entry, err := entryOf(row)
	mayBeTitles := !t.hasEntries && !likeAddress.MatchString(entry) && isHeader(columnsOf(row.text))
	switch {
	case err != nil:
		return listEntry{}, err
	case entry == "":
		titles := strings.TrimLeft(row.text, "#; ")
		if t.header.line == 0 && !t.hasEntries && slices.ContainsFunc(columnsOf(titles), addressTitle.MatchString) {
			t.titles = titles
		}
	case row.line < t.header.line:
		t.warn(row, "skipped as a title above the header")
	case mayBeTitles && maskTitle.MatchString(row.text):
		return listEntry{}, api.NewProblem(api.InvalidRequest, masksApart)
	case row.line == t.header.line:
		t.titles = row.indent + row.text
	case mayBeTitles:
		t.warn(row, "skipped as a part of the header, because it has no address")
	default:
		t.hasEntries = true
		fields := cellsByTitle(t.titles, row.indent+row.text)
		if t.header.line == 0 { // the comment above an address may be a sentence, such as "Excluded IPs"
			maps.DeleteFunc(fields, func(_, value string) bool { return value == entry })
		}
		if _, hasSubnet := fields[subnetField]; !hasSubnet {
			t.masks.noteEntry(row.text, entry)
		}
		return listEntry{entry, fields}, nil
	}
	return listEntry{}, nil
}

// cellsByTitle returns the cells of a row by their titles.
func cellsByTitle(titles, row string) map[string]string {
	split := strings.Fields
	if i := strings.LastIndexAny(titles, ",;\t"); i >= 0 {
		split = func(line string) []string {
			r := csv.NewReader(strings.NewReader(line))
			r.Comma, r.LazyQuotes, r.TrimLeadingSpace = rune(titles[i]), true, titles[i] != '\t'
			cells, _ := r.Read()
			return cells
		}
	} else if len(split(titles)) != 2 { // more words are a sentence
		return nil
	}
	names, cells, fields := split(titles), split(row), map[string]string{}
	if len(names) != len(cells) && strings.Contains(titles, "\t") && len(columnsOf(titles)) == len(columnsOf(row)) {
		names, cells = columnsOf(titles), columnsOf(row) // the tabs only align them
	}
	for i := range min(len(names), len(cells)) {
		value, _, _ := strings.Cut(strings.ReplaceAll(cells[i], ";", "#"), "#")
		fields[strings.ToLower(strings.Trim(names[i], ` "'`))] = strings.Trim(value, ` "'`)
	}
	return fields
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
	nextNumber = regexp.MustCompile(`^["' \t,;]+/?(\d{1,3})($|["' \t,;#])`)
	emptyCell  = regexp.MustCompile(`^"?,("")?(,|$)`)
)

// maskFinder tells a column of prefix lengths from one of counts, whatever its title. Only the whole list can show that.
type maskFinder struct{ isLike, isCounted bool }

func (f *maskFinder) found() bool { return f.isLike && !f.isCounted }

func (f *maskFinder) noteEntry(line, entry string) {
	_, rest, _ := strings.Cut(line, entry)
	bits := -1
	if m := nextNumber.FindStringSubmatch(rest); m != nil {
		bits, _ = strconv.Atoi(m[1])
	}
	fitsIPv4 := strings.HasSuffix(entry, ".0") && bits <= 32
	if bits >= 0 && (fitsIPv4 || strings.HasSuffix(entry, "::")) {
		f.isLike = true
	} else if bits != 32 && bits != 128 && !emptyCell.MatchString(rest) { // a single address says nothing
		f.isCounted = true
	}
}

// entryOf returns the part of a line that should be a network, or "" if the line isn't meant to have one.
func entryOf(row listRow) (string, error) {
	line := row.text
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
	}
	return plain, nil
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
	hasTitles := len(columns) > 1 || slices.ContainsFunc(columns, addressTitle.MatchString)
	return hasTitles && !slices.ContainsFunc(columns, isValue)
}
