package accesslog

import (
	"bytes"
	"encoding/json/v2"
	"regexp"
)

var colorCode = regexp.MustCompile("\x1b\\[[0-9;]*[mK]")

// unwrapper removes what Docker and Kubernetes put around a container's lines.
type unwrapper struct {
	container []byte    // that wrote the last line, without the number of its replica; empty if unknown
	partial   [2][]byte // the start of a long line, for stdout and stderr
}

// unwrap returns the line that the container wrote. ok is false if the rest of that is in a later line.
func (u *unwrapper) unwrap(line []byte) (inner []byte, ok bool) {
	u.container = u.container[:0]
	if bytes.HasPrefix(line, []byte(`{"log":"`)) {
		var entry struct {
			Log    string `json:"log"`
			Stream string `json:"stream"`
		}
		if json.Unmarshal(line, &entry, lenient...) == nil && entry.Stream != "" {
			text, complete := bytes.CutSuffix([]byte(entry.Log), []byte("\n"))
			return u.join(entry.Stream == "stderr", bytes.TrimRight(text, "\r"), complete)
		}
	}
	if bytes.HasPrefix(line, []byte("\x1b")) {
		line = colorCode.ReplaceAll(line, nil)
	}
	if bytes.HasPrefix(line, []byte("{")) {
		return line, true
	}
	word, rest, _ := bytes.Cut(line, space)
	if after, ok := bytes.CutPrefix(bytes.TrimLeft(rest, " "), []byte("|")); ok { // web-1  | …
		u.container, line = append(u.container, bytes.TrimRight(word, "-_0123456789")...), bytes.TrimLeft(after, " ")
	} else if bytes.HasPrefix(word, []byte("[pod/")) { // [pod/web-5d9c/nginx] …
		name := word[bytes.LastIndexByte(word, '/')+1:]
		u.container, line = append(u.container, bytes.TrimSuffix(name, []byte("]"))...), rest
	}
	if word, rest, _ = bytes.Cut(line, space); !isTimestamp(word) || isClassicELB(line) {
		return line, true
	}
	stream, tagged, _ := bytes.Cut(rest, space)
	tag, text, _ := bytes.Cut(tagged, space)
	if (string(stream) == "stdout" || string(stream) == "stderr") && (string(tag) == "F" || string(tag) == "P") {
		return u.join(string(stream) == "stderr", text, string(tag) == "F")
	}
	return rest, true
}

// join collects the pieces of 16 KiB into which runtimes split a long line. It drops what exceeds maxLine.
func (u *unwrapper) join(stderr bool, piece []byte, complete bool) ([]byte, bool) {
	start := &u.partial[0]
	if stderr {
		start = &u.partial[1]
	}
	if complete && len(*start) == 0 {
		return piece, true
	}
	if len(*start) <= maxLine {
		*start = append(*start, piece...)
	}
	line := *start
	if complete {
		*start = line[:0]
	}
	return line, complete
}

// isTimestamp reports whether a word starts like 2026-01-31T12:00:00.
func isTimestamp(word []byte) bool {
	return len(word) >= len("2026-01-31T12:00:00") && word[4] == '-' && word[10] == 'T' && word[13] == ':'
}
