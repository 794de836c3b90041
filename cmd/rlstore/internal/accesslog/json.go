package accesslog

import (
	"bytes"
	"encoding/json/jsontext"
	"io"
)

// maxDepth is how deep fields may be nested. Deeper objects are passed over.
const maxDepth = 16

// Loggers repeat names, and pass on whatever bytes a caller has sent.
var lenient = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// jsonFormat has an object on each line. A nested field has a name such as request.client_ip. Each element of an array
// has the array's name.
type jsonFormat struct {
	line       bytes.Buffer
	decoder    jsontext.Decoder
	path, text []byte
}

func (*jsonFormat) String() string { return "a JSON object" }

func (j *jsonFormat) split(line []byte, visit func(name, value []byte)) bool {
	if i := bytes.IndexAny(line, `{"`); i > 0 && bytes.HasSuffix(bytes.TrimRight(line[:i], " "), []byte(":")) {
		line = line[i:] // after a prefix from syslog or grep
	}
	j.line = *bytes.NewBuffer(line)
	j.decoder.Reset(&j.line, lenient...)
	j.path = j.path[:0]
	if j.decoder.PeekKind() != '{' || j.walk(visit) != nil {
		return false
	}
	_, err := j.decoder.ReadToken()
	return err == io.EOF
}

// walk visits the next value, whose name is j.path.
func (j *jsonFormat) walk(visit func(name, value []byte)) error {
	d := &j.decoder
	kind := d.PeekKind()
	if kind != '{' && kind != '[' || d.StackDepth() >= maxDepth {
		value, err := d.ReadValue()
		switch {
		case err != nil:
		case kind == '"':
			visit(j.path, j.unquote(value))
		case kind == '0':
			visit(j.path, value)
		case kind == 'n':
			visit(j.path, nil)
		}
		return err
	}
	parent := len(j.path)
	_, err := d.ReadToken()
	for err == nil {
		j.path = j.path[:parent]
		if next := d.PeekKind(); next == '}' || next == ']' {
			_, err = d.ReadToken()
			break
		}
		if kind == '{' {
			name, err := d.ReadValue()
			if err != nil {
				return err
			}
			if parent > 0 {
				j.path = append(j.path, '.')
			}
			j.path = append(j.path, j.unquote(name)...)
		}
		err = j.walk(visit)
	}
	return err
}

// unquote returns the text of a string that the decoder has checked. It is valid until the next call.
func (j *jsonFormat) unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	j.text, _ = jsontext.AppendUnquote(j.text[:0], quoted) // it replaces invalid UTF-8
	return j.text
}
