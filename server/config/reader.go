package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/text/yamltext"
	"github.com/rlstore/rlstore/internal/util/nearest"
)

// Items is a list whose items may contain commas. Unlike with a []string, a single YAML string is a single item.
type Items []string

// ReadFile reads another command's settings by the rules of a node's file, and returns the file:line of each one that
// it found. example is a valid line, for error messages.
func ReadFile(path string, settings []Setting, example string) (places map[string]string, err error) {
	r := reader{settings, map[string]origin{}, example}
	err = errors.Join(r.loadFile(path)...)
	places = map[string]string{}
	for name, o := range r.origins {
		places[name] = o.place
	}
	return places, err
}

// reader parses text into the fields of its settings, and records where each was found.
type reader struct {
	settings []Setting
	origins  map[string]origin
	example  string
}

// scratch returns a reader for the same settings that discards what it reads.
func (r reader) scratch() reader {
	settings := slices.Clone(r.settings)
	for i, s := range settings {
		settings[i].field = reflect.New(reflect.TypeOf(s.field).Elem()).Interface()
	}
	return reader{settings, map[string]origin{}, r.example}
}

// choices has the values of the settings that may be written in any case.
var choices = map[string][]string{"log-level": {"debug", "info", "warn", "error"}, "log-format": {"text", "json"}}

// set parses the text of one of r.settings and stores it.
func (r reader) set(s Setting, text string, o origin) error {
	r.origins[s.Name] = o
	invalid := func(err error, want string) error {
		if advice := human.Advice(err, ""); advice != "" {
			want += "; " + advice
		}
		return fmt.Errorf("%s: %q is not %s", o.label(s.Name), text, want)
	}
	switch p := s.field.(type) {
	case *string:
		*p, _ = human.Choice(text, choices[s.Name]...)
	case *int:
		n, err := human.PaddedInt(text)
		if err != nil || int64(int(n)) != n {
			return invalid(err, "a whole number")
		}
		*p = int(n)
	case *bool:
		b, err := human.Bool(text)
		if err != nil {
			return invalid(err, "true or false")
		}
		*p = b
	case *time.Duration:
		d, err := s.parseDuration(text)
		if err != nil {
			return invalid(err, s.durationExample())
		}
		*p = d
	case *Items:
		*p = Items{text}
	case *[]string:
		*p = nil
		for v := range strings.SplitSeq(text, ",") {
			v = strings.TrimSpace(v)
			if v != "" {
				*p = append(*p, v)
			}
		}
	}
	return nil
}

func (r reader) loadFile(path string) []error {
	var text []byte
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		text, err = io.ReadAll(io.LimitReader(f, yamltext.MaxDocumentBytes+1))
	}
	if err != nil {
		return []error{fmt.Errorf("cannot read the configuration: %w", err)}
	}
	if len(text) > yamltext.MaxDocumentBytes {
		return []error{fmt.Errorf("%s: the file is too large for a configuration; the maximum is %d bytes",
			path, yamltext.MaxDocumentBytes)}
	}
	return r.readYAML(path, text)
}

// readYAML stores the settings of a YAML text. The errors mention path.
func (r reader) readYAML(path string, text []byte) (errs []error) {
	count := 0
	for _, e := range yamltext.Each(text, func(root *yaml.Node, trial bool) []api.FieldError {
		target := r
		if trial {
			target = r.scratch()
		} else {
			count++
		}
		if count > 1 {
			return []api.FieldError{
				{Line: root.Line, Message: "the file has more than one YAML document; only one is allowed"},
			}
		}
		return target.readSettings(path, root)
	}) {
		errs = append(errs, fmt.Errorf("%s:%d: %s", path, e.Line, e.Message))
	}
	return errs
}

// readSettings stores the settings of a document.
func (r reader) readSettings(path string, root *yaml.Node) (errs []api.FieldError) {
	if root.Kind != yaml.MappingNode {
		return []api.FieldError{{Line: root.Line, Message: fmt.Sprintf("expected lines such as %q", r.example)}}
	}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		place := fmt.Sprintf("%s:%d", path, key.Line)
		at := slices.IndexFunc(r.settings, func(s Setting) bool { return s.Name == key.Value })
		var message string
		if first, twice := r.origins[key.Value]; at < 0 {
			message = fmt.Sprintf("unknown key %q%s", key.Value, r.suggest(key.Value))
		} else if twice {
			message = fmt.Sprintf("%s is set twice, first at %s", key.Value, first.place)
		} else if err := r.setYAML(r.settings[at], value, origin{"file", place}); err != nil {
			message = strings.TrimPrefix(err.Error(), place+": ") // the caller adds the place to all errors
		} else {
			continue
		}
		errs = append(errs, api.FieldError{Line: key.Line, Message: message})
	}
	return errs
}

// suggest suggests a setting for an unknown key that is spelled almost the same.
func (r reader) suggest(key string) string {
	var names []string
	for _, s := range r.settings {
		names = append(names, s.Name)
	}
	if meant := nearest.Word(key, names); meant != "" {
		return fmt.Sprintf("; did you mean %q?", meant)
	}
	return ""
}

// setYAML stores a setting from a YAML value. Quotes around a value make no difference.
func (r reader) setYAML(s Setting, n *yaml.Node, o origin) error {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	want := "a string"
	field := s.field
	if items, ok := field.(*Items); ok {
		field = (*[]string)(items)
	}
	switch p := field.(type) {
	case *int:
		want = "a whole number"
	case *bool:
		want = "true or false"
	case *time.Duration:
		want = s.durationExample()
	case *[]string:
		want = "a list of strings"
		notString := func(e *yaml.Node) bool { return e.ShortTag() != "!!str" }
		if n.Kind == yaml.SequenceNode && !slices.ContainsFunc(n.Content, notString) {
			r.origins[s.Name], *p = o, nil
			for _, e := range n.Content {
				*p = append(*p, e.Value)
			}
			return nil
		}
	}
	// An unknown tag, as in "!env HOME", asks for something that rlstore doesn't do.
	if tag := n.ShortTag(); n.Kind != yaml.ScalarNode || tag == "!!null" || n.Style&yaml.TaggedStyle != 0 &&
		!slices.Contains([]string{"!!str", "!!int", "!!bool"}, tag) {
		return fmt.Errorf("%s needs %s", o.label(s.Name), want)
	}
	return r.set(s, n.Value, o)
}
