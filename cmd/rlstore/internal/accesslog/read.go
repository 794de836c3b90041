package accesslog

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/rlstore/rlstore/internal/policy/describe"
)

const (
	reasonDamaged = "the compressed data is truncated or damaged here; the rest of the file is missing"
	reasonJoined  = "a line break is missing, so a request follows another one in the same line"
	reasonUnended = "the file ends before the container's line does"
)

// maxUnknownLines is how many lines may precede the first one in a known format, so that a wrong file fails quickly.
const maxUnknownLines = 100_000

// NoRequestsError says why a whole file has no requests. It may be an error log, so other files are worth reading.
type NoRequestsError struct{ error }

// format splits the lines of one file.
type format interface {
	// split calls visit for each field, and reports whether the line is intact. visit must not keep its arguments.
	split(line []byte, visit func(name, value []byte)) bool
	String() string
}

// entry is the request in a line.
type entry struct {
	time, cost int64
	key        []byte
	source     int // index into [Log.KeyFields]
	verdict    verdict
	edge       *EdgeCheck // nil in other logs

	at        Place
	container []byte
	format    format
}

// file reads one file into a Log.
type file struct {
	fields
	unwrapper

	log    *Log
	text   *bufio.Reader
	at     Place
	start  *fingerprint
	copied int64 // how many of its lines an earlier file had

	formats []format // those without a header
	format  format   // nil until a line shows it
	settled bool     // a header or a request has fixed the format; messages may be in any other
	unknown int      // how many lines came before format was set
	advice  string   // for a log that can't be read

	visit func(name, value []byte)
	names []string // of the first lines' fields, for messages
	times timeParser
	hops  []byte
}

// Read adds the requests of one file. It skips bad lines, but fails with a [NoRequestsError] if the format or a field
// is unknown.
func (l *Log) Read(name string, r io.Reader) error {
	f := &file{log: l, at: Place{File: name}}
	f.formats = []format{&jsonFormat{}, envoyFormat{}, elbFormat{}, haproxyFormat{}, combinedFormat{}}
	f.visit = f.keepValue
	l.initKeyFields()
	f.init(l)
	skipped := l.Skipped()
	err := f.readAll(r)
	l.LacksZone = l.LacksZone || f.times.lacksZone
	for i, key := range f.keys {
		l.KeyFields[i].Seen = l.KeyFields[i].Seen || key.seen
	}
	switch {
	case errors.Is(err, errDamaged):
		l.skip(reasonDamaged, Place{name, max(1, f.at.Line)})
	case err != nil:
		return err
	case f.start.lastRequest == 0 && l.Skipped() > skipped:
		if err := f.checkFields(); err != nil {
			return NoRequestsError{err}
		}
	}
	return nil
}

func (f *file) readAll(r io.Reader) (err error) {
	if f.text, err = openText(r); err != nil {
		return err
	}
	f.text = withLineFeeds(f.text)
	start, _ := f.text.Peek(maxLine) // a later read gets the error again
	f.start = fingerprintOf(start)
	f.copied, f.log.files = f.log.copiedLines(f.start), append(f.log.files, f.start)
	for err == nil && f.unknown < maxUnknownLines {
		f.at.Line++
		var line []byte
		switch line, err = readLine(f.text); {
		case err == io.EOF:
			if len(f.partial[0])+len(f.partial[1]) > 0 {
				f.log.skip(reasonUnended, Place{f.at.File, f.at.Line - 1})
			}
			return nil
		case err == errLongLine:
			f.log.skip(err.Error(), f.at)
			err = nil
		case err == nil && len(bytes.Trim(line, " \t,;")) > 0: // a spreadsheet's empty rows have separators
			err = f.addLine(line)
		}
	}
	return err
}

func (f *file) addLine(line []byte) error {
	at := f.at
	line, ok := f.prepare(line)
	if !ok {
		return nil
	}
	if _, ok := f.format.(combinedFormat); ok {
		for range joinedRequests(line) {
			f.log.skip(reasonJoined, at)
		}
	}
	r, reason := f.parse(line)
	if reason == "" {
		f.settled = f.settled || r.verdict == isRequest
		f.start.firstRequest, f.start.lastRequest = cmp.Or(f.start.firstRequest, at.Line), at.Line
		if at.Line <= f.copied {
			reason = reasonCopy
		}
	}
	if reason != "" {
		f.log.skip(reason, at)
		return nil
	}
	if r.at, r.container, r.format = at, f.container, f.format; r.verdict == isDoubtful {
		return f.log.addDoubtful(r, f.message.value)
	}
	f.log.doubts.noteRequest(f.message.value)
	return f.log.add(&r)
}

// prepare returns the text for f.format to split, or false if it has dealt with the line.
func (f *file) prepare(raw []byte) (line []byte, ok bool) {
	if table, ok := f.format.(*csvFormat); ok {
		if bytes.Equal(raw, table.header) { // repeated, after cat
			return nil, false
		}
		line, more := table.complete(raw, f.text, f.hasTime)
		f.at.Line += more
		f.log.ContinuedLines += more
		return line, true
	}
	if line, ok = f.unwrap(raw); !ok || len(line) == 0 || bytes.HasPrefix(line, []byte("#Version:")) {
		return nil, false
	}
	if len(line) > maxLine {
		f.log.skip(errLongLine.Error(), f.at)
		return nil, false
	}
	if table := newW3CFormat(line); table != nil {
		f.format, f.settled = table, true
		return nil, false
	}
	if f.settled {
		return line, true
	}
	if format := f.formatOf(line); format != nil {
		f.format = format
		return line, true
	}
	isHeader := func(columns []string) bool { return slices.ContainsFunc(columns, f.time.hasName) }
	if f.format == nil {
		if table := newCSVFormat(raw, isHeader); table != nil {
			f.format, f.settled, f.container = table, true, nil // "time | key" has no prefix
			return nil, false
		}
	}
	if !bytes.HasPrefix(line, []byte("sep=")) { // Excel's hint
		f.log.skip("the line is in no known format", f.at)
		f.advise(raw)
		if f.format == nil {
			f.unknown++
		}
	}
	return nil, false
}

// formatOf returns nil if a line is in none of the formats without a header.
func (f *file) formatOf(line []byte) format {
	for _, format := range f.formats {
		if format.split(line, func(_, _ []byte) {}) {
			return format
		}
	}
	return nil
}

// errorLogLine matches a line of nginx's or Apache's error log.
var errorLogLine = regexp.MustCompile(`^(\d{4}/\d\d/\d\d [\d:]{8}|\[\w{3} \w{3} [^]]*\]) \[[\w:]+\] `)

// advise looks for what would make a file in an unknown format readable.
func (f *file) advise(line []byte) {
	const maxHeaderLine = 10
	switch {
	case bytes.Contains(line, []byte("Connect from ")):
		f.advice = "HAProxy logs the full time only with 'option httplog'; add that to its configuration"
	case f.at.Line == 1 && errorLogLine.Match(line):
		f.advice = "the file is an error log; pass the server's access log"
	case f.advice == "" && f.at.Line <= maxHeaderLine:
		ahead, _ := f.text.Peek(f.text.Buffered()) // reading more would overwrite line
		next, _, _ := bytes.Cut(ahead, []byte("\n"))
		if column := timeColumn(line, bytes.TrimSpace(next)); column != "" {
			f.advice = fmt.Sprintf("the header has no column %q; if the times are in %.60q, name it with --time",
				f.time.label(), column)
		}
	}
}

// hasTime reports whether a line is intact and has a valid time.
func (f *file) hasTime(line []byte) (found bool) {
	intact := f.format.split(line, func(name, value []byte) {
		found = found || f.time.hasName(string(name)) && isTime(value)
	})
	return intact && found
}

// parse returns the request in a line, or the reason for skipping it.
func (f *file) parse(line []byte) (r entry, reason string) {
	for _, fd := range f.all {
		fd.value = fd.value[:0]
	}
	if !f.format.split(line, f.visit) {
		if _, isTable := f.format.(*csvFormat); !isTable {
			if other := f.formatOf(line); other != nil {
				return r, "the line is " + other.String() + ", unlike the file's first request; " +
					"if it is from the server that you mean, pass only that server's lines"
			}
		}
		return r, "the line is not " + f.format.String()
	}
	const enough = 30
	if r, reason = f.request(); reason != "" && len(f.names) < enough && f.at.Line < 1000 {
		f.format.split(line, func(name, _ []byte) {
			if len(f.names) < enough && !slices.Contains(f.names, string(name)) {
				f.names = append(f.names, string(name))
			}
		})
	}
	return r, reason
}

// checkFields returns an error if the file's format, or a name, is why it has no requests.
func (f *file) checkFields() error {
	switch {
	case f.format == nil && f.advice != "":
		return errors.New(f.advice)
	case f.format == nil:
		return errors.New("the file is not in the combined format, nor in that of HAProxy, Envoy, AWS's load " +
			"balancers or CloudFront; convert it to JSON Lines, or to CSV with a header such as time,key")
	}
	hasKey := slices.ContainsFunc(f.keys, func(fd *field) bool { return fd.seen })
	for _, fd := range f.all {
		if fd.flag != "" && !fd.seen && f.names != nil && !(hasKey && slices.Contains(f.keys, fd)) {
			return fmt.Errorf("no line has the field %q; set %s to %s", fd.label(), fd.flag, describe.Or(f.names))
		}
	}
	return nil
}
