package accesslog

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/internal/describe"
)

// The usual names of fields, in the order of preference. They cover nginx, Caddy, Traefik, Envoy and Elastic.
var (
	usualKeys = []string{
		"key", "address", "remote_addr", "client_ip", "remote_ip", "ip", "request.client_ip", "request.remote_ip",
		"ClientHost", "downstream_remote_address", "client.ip", "source.ip",
	}
	usualTimes = []string{
		"StartUTC", "time", "timestamp", "@timestamp", "ts", "msec", "time_iso8601", "time_local", "start_time",
		"datetime", "date",
	}
)

const (
	reasonDamaged = "the gzip data is cut off or damaged here; the rest of the file is missing"
	reasonJoined  = "a line break is missing, so a request follows another one in the same line"
)

// format splits the lines of one file.
type format interface {
	// split calls visit for each field, and reports whether the line is intact. visit must not keep its arguments.
	split(line []byte, visit func(name, value []byte)) bool
	String() string
}

// field is a field to read, with its value in the current line.
type field struct {
	flag  string
	name  []byte   // empty until a line has one of the usual names
	usual []string // nil if the user has named it
	value []byte
	seen  bool // some line of the file has it
}

// file reads one file into a Log.
type file struct {
	log    *Log
	text   *bufio.Reader
	at     Place
	format format // nil until a line shows it

	fields     []*field // all of the following
	keys       []*field
	time, cost *field // cost may be nil
	visit      func(name, value []byte)
	names      []string // of the first lines' fields, for messages
	times      timeParser
}

// Read adds the requests of one file. It skips bad lines, but fails if the format or a field is unknown.
func (l *Log) Read(name string, r io.Reader) error {
	f := &file{log: l, at: Place{File: name}}
	f.visit = f.keepValue
	l.initKeyFields()
	for _, key := range l.KeyFields {
		f.keys = append(f.keys, f.newField("--key", key.Name, nil))
	}
	f.time = f.newField("--time", l.Fields.Time, usualTimes)
	if l.Fields.Cost != "" {
		f.cost = f.newField("--cost", l.Fields.Cost, nil)
	}
	requests, skipped := l.Requests, l.Skipped()
	err := f.readAll(r)
	l.LacksZone = l.LacksZone || f.times.lacksZone
	for i, key := range f.keys {
		l.KeyFields[i].Seen = l.KeyFields[i].Seen || key.seen
	}
	switch {
	case isDamage(err):
		l.skip(reasonDamaged, Place{name, max(1, f.at.Line)})
	case err != nil:
		return err
	case l.Requests == requests && l.Skipped() > skipped:
		return f.checkFields()
	}
	return nil
}

func (f *file) newField(flag, name string, usual []string) *field {
	fd := &field{flag: flag, name: []byte(strings.TrimSpace(name))}
	if len(fd.name) == 0 {
		fd.usual = usual
	}
	f.fields = append(f.fields, fd)
	return fd
}

func (f *file) readAll(r io.Reader) (err error) {
	if f.text, err = openText(r); err != nil {
		return err
	}
	f.text = withLineFeeds(f.text)
	for err == nil {
		f.at.Line++
		var line []byte
		switch line, err = readLine(f.text); {
		case err == io.EOF:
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
	if f.format == nil {
		if f.format = f.detect(line); f.format == nil {
			if !bytes.HasPrefix(line, []byte("sep=")) { // Excel's hint
				f.log.skip("the line is in no known format", at)
			}
			return nil
		}
	}
	if table, ok := f.format.(*csvFormat); ok {
		if bytes.Equal(line, table.header) { // also repeated, after cat
			return nil
		}
		var more int64
		line, more = table.complete(line, f.text, f.hasTime)
		f.at.Line += more
		f.log.ContinuedLines += more
	}
	if _, ok := f.format.(combinedFormat); ok {
		for range joinedRequests(line) {
			f.log.skip(reasonJoined, at)
		}
	}
	ns, key, cost, reason := f.parse(line)
	if reason != "" {
		f.log.skip(reason, at)
		return nil
	}
	f.log.KeyFields[key].Requests++
	return f.log.add(ns, f.keys[key].value, cost, at)
}

// hasTime reports whether a line is intact and has a valid time.
func (f *file) hasTime(line []byte) (found bool) {
	intact := f.format.split(line, func(name, value []byte) {
		if f.time.findIn([]string{string(name)}) != "" {
			_, reason := new(timeParser).parse(bytes.TrimSpace(value))
			found = found || reason == ""
		}
	})
	return intact && found
}

// detect returns the format that a line is in, or is the header of. It returns nil if there is none.
func (f *file) detect(line []byte) format {
	for _, format := range []format{&jsonFormat{}, combinedFormat{}} {
		if format.split(line, func(_, _ []byte) {}) {
			return format
		}
	}
	if table := newCSVFormat(line, func(columns []string) bool { return f.time.findIn(columns) != "" }); table != nil {
		return table
	}
	return nil
}

// findIn returns the field's name if names has it, and otherwise "".
func (fd *field) findIn(names []string) string {
	candidates := fd.usual
	if len(fd.name) > 0 {
		candidates = []string{string(fd.name)}
	}
	for _, c := range candidates {
		if slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, c) }) {
			return c
		}
	}
	return ""
}

// learnNames looks for the usual names in a line.
func (f *file) learnNames(line []byte) {
	var names []string
	if !f.format.split(line, func(name, _ []byte) { names = append(names, string(name)) }) {
		return
	}
	for _, fd := range f.fields {
		if len(fd.name) == 0 {
			fd.name = []byte(fd.findIn(names))
		}
	}
	const enough = 30
	for _, name := range names {
		if len(f.names) < enough && !slices.Contains(f.names, name) {
			f.names = append(f.names, name)
		}
	}
}

func (f *file) keepValue(name, value []byte) {
	for _, fd := range f.fields {
		if len(name) > 0 && len(name) == len(fd.name) && len(fd.value) == 0 && bytes.EqualFold(name, fd.name) {
			fd.value, fd.seen = append(fd.value, bytes.TrimSpace(value)...), true
		}
	}
}

// parse returns the request in a line, or the reason for skipping it. key is an index into f.keys.
func (f *file) parse(line []byte) (ns int64, key int, cost int64, reason string) {
	if f.names == nil || len(f.time.name) == 0 {
		f.learnNames(line)
	}
	for _, fd := range f.fields {
		fd.value = fd.value[:0]
	}
	if !f.format.split(line, f.visit) {
		return 0, 0, 0, "the line is not " + f.format.String()
	}
	if ns, reason = f.times.parse(f.time.value); reason != "" {
		return 0, 0, 0, reason
	}
	i := slices.IndexFunc(f.keys, func(fd *field) bool { return len(fd.value) > 0 && string(fd.value) != "-" })
	if i < 0 {
		return 0, 0, 0, "the line has no key"
	}
	if cost = 1; f.cost != nil {
		cost, reason = parseCost(f.cost.value)
	}
	return ns, i, cost, reason
}

// checkFields returns an error if the file's format, or a name, is why it has no requests.
func (f *file) checkFields() error {
	if f.format == nil {
		return fmt.Errorf("the file is not in the combined format, JSON Lines, or CSV with a header that has the "+
			"column %q; if the times are in another column, name it with --time", f.time.label())
	}
	hasKey := slices.ContainsFunc(f.keys, func(fd *field) bool { return fd.seen })
	for _, fd := range f.fields {
		if !fd.seen && f.names != nil && !(hasKey && slices.Contains(f.keys, fd)) {
			return fmt.Errorf("no line has the field %q; set %s to %s", fd.label(), fd.flag, describe.Or(f.names))
		}
	}
	return nil
}

func (fd *field) label() string {
	if len(fd.name) == 0 {
		return strings.TrimPrefix(fd.flag, "--")
	}
	return string(fd.name)
}
