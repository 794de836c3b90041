package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/internal/util/nearest"
)

// Sources says where to read a configuration. Flags override environment variables, which
// override the file, which overrides the defaults.
type Sources struct {
	File  string                      // path of a YAML file, or ""
	Env   func(string) (string, bool) // os.LookupEnv, or nil
	Flags map[string]string           // the flags that the user has set, by name
}

// origin says where a setting was found. It is zero for a default.
type origin struct {
	source string // flag, env or file
	place  string // the flag, the variable, or file:line
}

// label returns the name of a setting for error messages.
func (o origin) label(name string) string {
	switch o.source {
	case "flag", "env":
		return o.place
	case "file":
		return o.place + ": " + name
	}
	return name
}

// Load reads a configuration, fills in the defaults and validates it. It reports every error
// with its location.
//
// An empty environment variable counts as not set. Unknown variables that start with RLSTORE_
// are ignored, because Kubernetes sets some for a service of that name.
func Load(src Sources) (Config, error) {
	c := defaults()
	c.origins = map[string]origin{}
	var errs []error
	if src.File != "" {
		errs = append(errs, c.loadFile(src.File)...)
	}
	for _, s := range c.acceptedSettings() {
		if src.Env != nil {
			if v, _ := src.Env(EnvName(s.Name)); v != "" {
				errs = append(errs, c.set(s, v, origin{"env", EnvName(s.Name)}))
			}
		}
		if v, ok := src.Flags[s.Name]; ok {
			errs = append(errs, c.set(s, v, origin{"flag", "--" + s.Name}))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return c, err
	}
	c = c.withDerivedDefaults()
	return c, c.Validate()
}

// IsSet reports whether [Load] found a setting.
func (c Config) IsSet(name string) bool { return c.origins[name] != origin{} }

// set parses the text of one of c.acceptedSettings() and stores it.
func (c *Config) set(s Setting, text string, o origin) error {
	c.origins[s.Name] = o
	switch p := s.field.(type) {
	case *string:
		*p = text
	case *int:
		n, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("%s: %q is not a whole number", o.label(s.Name), text)
		}
		*p = n
	case *bool:
		b, err := strconv.ParseBool(text)
		if err != nil {
			return fmt.Errorf("%s: %q is not true or false", o.label(s.Name), text)
		}
		*p = b
	case *time.Duration:
		d, err := time.ParseDuration(text)
		if err != nil {
			return fmt.Errorf("%s: %q is not a duration, such as 100ms", o.label(s.Name), text)
		}
		*p = d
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

func (c *Config) loadFile(path string) []error {
	text, err := os.ReadFile(path)
	if err != nil {
		return []error{fmt.Errorf("cannot read the configuration: %w", err)}
	}
	return c.readYAML(path, text)
}

// readYAML stores the settings of a YAML text. The errors mention path.
func (c *Config) readYAML(path string, text []byte) []error {
	dec := yaml.NewDecoder(bytes.NewReader(text))
	var doc yaml.Node
	if err := dec.Decode(&doc); errors.Is(err, io.EOF) {
		return nil // the file is empty
	} else if err != nil {
		return []error{fmt.Errorf("%s: %w", path, err)}
	}
	if err := dec.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return []error{fmt.Errorf("%s: the file has more than one YAML document; only one is allowed", path)}
	}
	root := doc.Content[0]
	if root.Kind != yaml.MappingNode {
		return []error{fmt.Errorf("%s:%d: expected lines such as \"node-id: n1\"", path, root.Line)}
	}
	var errs []error
	settings := c.acceptedSettings()
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		place := fmt.Sprintf("%s:%d", path, key.Line)
		at := slices.IndexFunc(settings, func(s Setting) bool { return s.Name == key.Value })
		if at < 0 {
			errs = append(errs, fmt.Errorf("%s: unknown key %q%s", place, key.Value, suggestSetting(key.Value)))
			continue
		}
		if first, twice := c.origins[key.Value]; twice {
			errs = append(errs, fmt.Errorf("%s: %s is set twice, first at %s", place, key.Value, first.place))
			continue
		}
		if err := c.setYAML(settings[at], value, origin{"file", place}); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

// suggestSetting suggests a setting for an unknown key that is spelled almost the same.
func suggestSetting(key string) string {
	if meant := nearest.Word(key, SettingNames()); meant != "" {
		return fmt.Sprintf("; did you mean %q?", meant)
	}
	return ""
}

// setYAML stores a setting from a YAML value. The value must have the right type: a number in
// quotes is an error.
func (c *Config) setYAML(s Setting, n *yaml.Node, o origin) error {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	tag, want := "!!str", "a string"
	switch p := s.field.(type) {
	case *int:
		tag, want = "!!int", "a whole number"
	case *bool:
		tag, want = "!!bool", "true or false"
	case *time.Duration:
		want = "a duration, such as 100ms"
		if n.Value == "0" {
			tag = n.ShortTag()
		}
	case *[]string:
		want = "a list of strings"
		notString := func(e *yaml.Node) bool { return e.ShortTag() != "!!str" }
		if n.Kind == yaml.SequenceNode && !slices.ContainsFunc(n.Content, notString) {
			c.origins[s.Name], *p = o, nil
			for _, e := range n.Content {
				*p = append(*p, e.Value)
			}
			return nil
		}
	}
	if n.ShortTag() != tag {
		return fmt.Errorf("%s needs %s", o.label(s.Name), want)
	}
	return c.set(s, n.Value, o)
}

// Effective is a setting with its value and where that came from.
type Effective struct {
	Name   string `json:"name"`
	Value  any    `json:"value"`  // string, int, bool or []string
	Origin string `json:"origin"` // default, file with its line, env with the variable, or flag
}

// Effective returns all settings of a loaded configuration.
func (c Config) Effective() []Effective {
	var out []Effective
	for _, s := range c.settings() {
		origin := "default"
		if o := c.origins[s.Name]; o.source != "" {
			origin = o.source + " " + o.place
		}
		v := s.Value()
		if list, ok := v.([]string); ok {
			v = append([]string{}, list...) // never null in JSON
		}
		if d, ok := v.(time.Duration); ok {
			v = d.String()
		}
		out = append(out, Effective{s.Name, v, origin})
	}
	return out
}

// WriteYAML writes all settings as a configuration file, with their origins as comments. [Load]
// can read it.
func (c Config) WriteYAML(w io.Writer) error {
	root := &yaml.Node{Kind: yaml.MappingNode}
	for _, e := range c.Effective() {
		var value yaml.Node
		if err := value.Encode(e.Value); err != nil {
			return err
		}
		if value.Kind == yaml.SequenceNode {
			value.Style = yaml.FlowStyle
		}
		value.LineComment = e.Origin
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: e.Name}, &value)
	}
	return yaml.NewEncoder(w).Encode(root)
}
