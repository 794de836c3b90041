package usagecsv

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/text/human/humantime"
	"github.com/rlstore/rlstore/internal/text/textfile"
	"github.com/rlstore/rlstore/internal/util/bounded"
)

// File is the content of a file to import. Import it only if it has no Errors.
type File struct {
	Rows   []Row
	Errors []Remark // sorted by line
	Notes  []Remark // what was skipped, or may not be what the user meant
}

// Row is a row to import.
type Row struct {
	api.UsageRow
	Line int
}

// Remark is a message about a line. Lines count from 1.
type Remark struct {
	Line int
	Text string
}

func remarkf(line int, format string, args ...any) Remark {
	return Remark{line, fmt.Sprintf(format, args...)}
}

// Limits of a file. A million rows of 'rlstore usage list' take about 120 MiB.
const (
	maxFileBytes = 256 << 20
	maxErrors    = 10_000
)

// ReadFrom is like [Read], but refuses a file that is too large, or whose start has no header, without reading it all.
func ReadFrom(r io.Reader, now time.Time) (*File, error) {
	if err := bounded.CheckSize(r, maxFileBytes); err != nil {
		return nil, err
	}
	const startBytes = 1 << 20
	in := bufio.NewReaderSize(r, startBytes)
	start, err := in.Peek(startBytes)
	if err == io.EOF || isWorkbook(start) {
		return Read(start, now)
	}
	if err == nil {
		_, _, err = findHeader(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(textfile.Convert(start))))
	}
	if err != nil {
		return nil, err
	}
	data, err := bounded.ReadAll(in, maxFileBytes)
	if err != nil {
		return nil, err
	}
	return Read(data, now)
}

func isWorkbook(data []byte) bool {
	return bytes.HasPrefix(data, []byte("PK\x03\x04")) || bytes.HasPrefix(data, []byte("\xd0\xcf\x11\xe0"))
}

// Read reads CSV as [Writer] or a spreadsheet saves it. It fails if data is not a table of usage at all. A row is an
// error if its window has ended by now, because an import would charge it to the current window.
func Read(data []byte, now time.Time) (*File, error) {
	if isWorkbook(data) {
		return nil, errors.New(`this is a workbook or an archive; save the table as "CSV UTF-8"`)
	}
	text, err := textfile.Decode(data) // keys have no control characters, so changing the line endings changes no key
	if err != nil {
		return nil, err
	}
	whole := string(text)
	h, body, err := findHeader(whole)
	if err = cmp.Or(err, textfile.CheckLines(whole)); err != nil {
		return nil, err
	}
	f := new(File)
	r := newCSVReader(body, h.separator)
	for {
		if len(f.Errors) >= maxErrors {
			return nil, fmt.Errorf("at least %d rows have errors, beginning with line %d: %s",
				maxErrors, f.Errors[0].Line, f.Errors[0].Text)
		}
		cells, err := r.Read()
		if err == io.EOF {
			break
		}
		if e, ok := errors.AsType[*csv.ParseError](err); ok {
			f.Errors = append(f.Errors, remarkf(h.line+e.StartLine,
				`a quote is missing or misplaced; write a cell such as a"b as "a""b"`))
			continue
		}
		line, _ := r.FieldPos(0)
		if err := f.add(h, cells, h.line+line, now); err != nil {
			f.Errors = append(f.Errors, Remark{h.line + line, err.Error()})
		}
	}
	f.findDuplicates()
	f.findTotal()
	f.noteOddKeys()
	slices.SortStableFunc(f.Errors, func(a, b Remark) int { return cmp.Compare(a.Line, b.Line) })
	return f, nil
}

func newCSVReader(text string, separator rune) *csv.Reader {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.FieldsPerRecord, r.ReuseRecord = separator, -1, true
	return r
}

// add adds a row, unless it is empty or stands for overflow buckets.
func (f *File) add(h *header, cells []string, line int, now time.Time) error {
	if isBlank(cells) {
		return nil
	}
	if len(cells) > h.width && !isBlank(cells[h.width:]) {
		return fmt.Errorf("the row has %d cells, but the header has %d; put quotes around a cell that contains %q",
			len(cells), h.width, h.separator)
	}
	key := h.key(cells)
	if limit := h.cell(cells, "limit"); key == api.OverflowKey && strings.Trim(limit, "0.,") == "" {
		f.Notes = append(f.Notes, remarkf(line, "skipping the %s row, because its tokens belong to no single key", key))
		return nil
	}
	key, err := parseKey(key)
	if err != nil {
		return err
	}
	used, err := parseUsed(h.cell(cells, "used"), h.separator)
	if err != nil {
		return err
	}
	if err := checkWindow(h.cell(cells, "window_start"), h.cell(cells, "window_end"), now); err != nil {
		return err
	}
	name := unescape(h.cell(cells, "limit_name"))
	f.Rows = append(f.Rows, Row{api.UsageRow{Key: key, LimitName: name, Used: used}, line})
	return nil
}

func isBlank(cells []string) bool {
	return !slices.ContainsFunc(cells, func(c string) bool { return strings.TrimSpace(c) != "" })
}

// parseKey is the inverse of escape.
func parseKey(cell string) (string, error) {
	if human.IsRounded(cell) {
		return "", fmt.Errorf("the key %.60q looks like a number that a spreadsheet has rounded; load the original "+
			"file with this column as text, or put an apostrophe before the key if it is right", cell)
	}
	cell = unescape(cell)
	if p, ok := errors.AsType[*api.Problem](api.CheckKey(cell)); ok {
		return "", errors.New(p.Detail)
	}
	return cell, nil
}

// checkWindow accepts a row without a window, or one whose window contains now.
func checkWindow(startCell, endCell string, now time.Time) error {
	start, startErr := parseCell("window_start", startCell)
	end, endErr := parseCell("window_end", endCell)
	const advice = "and an import would charge it to the current window; remove the row"
	switch {
	case startErr != nil || endErr != nil:
		return cmp.Or(startErr, endErr)
	case start.After(now):
		return fmt.Errorf("this row's window starts at %s, %s", startCell, advice)
	case endCell != "" && !end.After(now):
		return fmt.Errorf("this row's window ended at %s, %s", endCell, advice)
	case endCell == "" && startCell != "":
		return errors.New("this row has no window_end, so its window may be over; " +
			"remove the column window_start if all rows are for the current window")
	}
	return nil
}

// parseCell returns the zero time for an empty cell. A time without a zone is in UTC.
func parseCell(column, cell string) (time.Time, error) {
	if t, err := humantime.Parse(cell, time.UTC); err == nil || cell == "" {
		return t, nil
	}
	return time.Time{}, fmt.Errorf("%s is %.60q, which is not a time such as 2026-12-01T00:00:00Z; "+
		"remove the column if all rows are for the current window", column, cell)
}

// findDuplicates reports rows that set the same usage as another. A row without a limit name is for the key's only
// limit, so it conflicts with any other row of that key.
func (f *File) findDuplicates() {
	sorted := slices.Clone(f.Rows)
	slices.SortFunc(sorted, func(a, b Row) int {
		return cmp.Or(strings.Compare(a.Key, b.Key), strings.Compare(a.LimitName, b.LimitName), a.Line-b.Line)
	})
	var first Row
	for _, row := range sorted {
		if row.Key != first.Key || first.LimitName != "" && row.LimitName != first.LimitName {
			first = row
			continue
		}
		f.Errors = append(f.Errors, remarkf(max(row.Line, first.Line),
			"the key %q is also on line %d; keep one row for each key and limit", row.Key, min(row.Line, first.Line)))
	}
}

// noteOddKeys points out keys that are valid, but are more often a mistake.
func (f *File) noteOddKeys() {
	if i := slices.IndexFunc(f.Rows, func(r Row) bool { return r.Key != strings.TrimSpace(r.Key) }); i >= 0 {
		f.Notes = append(f.Notes, remarkf(f.Rows[i].Line,
			"spaces around a key are part of it, as in %q; later keys may have them, too", f.Rows[i].Key))
	}
}

// findTotal reports a last row that sums up the others, because it would be billed as a customer.
func (f *File) findTotal() {
	if len(f.Rows) < 2 {
		return
	}
	last := f.Rows[len(f.Rows)-1]
	if label := strings.ToLower(strings.TrimSpace(last.Key)); label == "total" || label == "grand total" {
		f.Errors = append(f.Errors, remarkf(last.Line,
			"%q looks like a sum; remove the row, or move it to the top if it is a key", last.Key))
	}
}
