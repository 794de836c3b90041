package accesslog

import (
	"bytes"
	"slices"
)

// A server may write its messages and its requests to one stream of JSON lines, and a message may have an address, too.
// A line with a message but no status is doubtful. It counts as a request if the logs have no clearer ones, or if some
// of those have the same message.

const (
	reasonMessage  = "the line is a message of the server, not a request"
	reasonDoubtful = "the line has a message but no status, unlike the requests; if it is one, name its key with --key"

	maxDoubtful        = 10_000 // lines that wait for a verdict
	maxRequestMessages = 100
)

type verdict int

const (
	isRequest verdict = iota
	isMessage
	isDoubtful
)

// judge says what the current line is. key is an index into f.keys, or -1.
func (f *file) judge(key int) verdict {
	_, isJSON := f.format.(*jsonFormat)
	switch logger := f.logger.value; {
	case !isJSON, !f.message.isSet(), bytes.HasPrefix(logger, []byte("http.log.access")):
		return isRequest
	case string(logger) == "admin", string(logger) == "admin.api", bytes.HasPrefix(logger, []byte("http.log.error")),
		bytes.HasPrefix(logger, []byte("http.handlers.")):
		return isMessage // Caddy's; they repeat requests that have a line of their own
	case f.status.isSet():
		return isRequest
	case key < 0:
		return isMessage
	case len(f.log.Fields.Key) > 0: // the user knows which field only requests have
		return isRequest
	case f.keys[key].label() == "address": // where the server listens
		return isMessage
	}
	return isDoubtful
}

// doubts has the doubtful lines, and what is known about the others.
type doubts struct {
	lines    []doubtfulLine
	clear    bool     // some line is clearly a request
	messages []string // of such lines
}

type doubtfulLine struct {
	entry
	message string
}

func (d *doubts) noteRequest(message []byte) {
	d.clear = true
	known := func(m string) bool { return m == string(message) }
	if len(message) > 0 && len(d.messages) < maxRequestMessages && !slices.ContainsFunc(d.messages, known) {
		d.messages = append(d.messages, string(message))
	}
}

func (l *Log) addDoubtful(r entry, message []byte) error {
	r.key, r.container = bytes.Clone(r.key), bytes.Clone(r.container)
	if l.doubts.lines = append(l.doubts.lines, doubtfulLine{r, string(message)}); len(l.doubts.lines) < maxDoubtful {
		return nil
	}
	return l.Flush()
}

// Flush counts or skips the lines that may be requests or messages. Call it after the last Read.
func (l *Log) Flush() error {
	d := &l.doubts
	for _, line := range d.lines {
		if d.clear && !slices.Contains(d.messages, line.message) {
			l.skip(reasonDoubtful, line.at)
		} else if err := l.add(&line.entry); err != nil {
			return err
		}
	}
	d.lines = d.lines[:0]
	return nil
}
