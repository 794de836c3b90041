package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/internal/nearest"
)

// Setting is one setting of the configuration. Users set it with the flag --Name, the
// environment variable [Setting.Env], or the key Name in a configuration file.
type Setting struct {
	Name  string
	About string // help text; the word in backquotes stands for the value
	Bool  bool   // the flag needs no value

	field func(*Config) any // *string, *int, *bool or *[]string
}

// Settings has all settings, in the order in which help lists them.
var Settings = []Setting{
	{Name: "node-id", About: "unique `name` of this node (default: generated at the first start)", field: func(c *Config) any { return &c.NodeID }},
	{Name: "data-dir", About: "data `directory` of this node", field: func(c *Config) any { return &c.DataDir }},
	{Name: "http-addr", About: "`host:port` where the API listens", field: func(c *Config) any { return &c.HTTPAddr }},
	{Name: "http-advertise", About: "`host:port` or URL where clients and nodes reach the API (default: --http-addr)", field: func(c *Config) any { return &c.HTTPAdvertise }},
	{Name: "raft-addr", About: "`host:port` where this node listens for other nodes", field: func(c *Config) any { return &c.RaftAddr }},
	{Name: "raft-advertise", About: "`host:port` where other nodes reach this one (default: --raft-addr)", field: func(c *Config) any { return &c.RaftAdvertise }},
	{Name: "redis-addr", About: "`host:port` where this node listens for Redis clients (default: off)", field: func(c *Config) any { return &c.RedisAddr }},
	{Name: "bootstrap-expect", About: "create a cluster once this `number` of nodes have found each other; with 0, only join an existing one", field: func(c *Config) any { return &c.BootstrapExpect }},
	{Name: "join", About: "comma-separated raft `addresses` of other nodes; can include this node's own", field: func(c *Config) any { return &c.Join }},
	{Name: "shards", About: "`number` of shards of a new cluster, 1 to 16", field: func(c *Config) any { return &c.Shards }},
	{Name: "certs-dir", About: "`directory` with ca.crt, tls.crt and tls.key, to use TLS for the API and between nodes", field: func(c *Config) any { return &c.CertsDir }},
	{Name: "http-tls-cert", About: "PEM `file` with another certificate for the API (default: from --certs-dir)", field: func(c *Config) any { return &c.HTTPTLSCert }},
	{Name: "http-tls-key", About: "PEM `file` with the key of --http-tls-cert", field: func(c *Config) any { return &c.HTTPTLSKey }},
	{Name: "cluster-name", About: "`name` of the cluster; certificates of its nodes need the DNS name node.<name>", field: func(c *Config) any { return &c.ClusterName }},
	{Name: "tls-migrate", Bool: true, About: "also accept connections without TLS, while a running cluster moves to TLS", field: func(c *Config) any { return &c.TLSMigrate }},
	{Name: "insecure", Bool: true, About: "allow addresses that other machines can reach, even without certificates or tokens", field: func(c *Config) any { return &c.Insecure }},
	{Name: "root-token-file", About: "`file` with an admin token that always works; the whole cluster then requires tokens", field: func(c *Config) any { return &c.RootTokenFile }},
	{Name: "audit-log", About: "`file` for a JSON line about each change to a policy, override, token or member; - is stdout", field: func(c *Config) any { return &c.AuditLog }},
	{Name: "allow-inline-limits", Bool: true, About: "allow takes that include their own limits instead of a policy's name", field: func(c *Config) any { return &c.AllowInlineLimits }},
	{Name: "denials-size", About: "`size` of the record of denials on this node's disk, or off", field: func(c *Config) any { return &c.DenialsSize }},
	{Name: "ui-key-length", About: "show only this `number` of characters of each key in the dashboard; 0 shows all", field: func(c *Config) any { return &c.UIKeyLength }},
	{Name: "log-level", About: "log `level`: debug, info, warn or error", field: func(c *Config) any { return &c.LogLevel }},
	{Name: "log-format", About: "log `format`: text or json", field: func(c *Config) any { return &c.LogFormat }},
}

// Env returns the name of the setting's environment variable.
func (s Setting) Env() string {
	return "RLSTORE_" + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
}

// Default returns the default for help. It is "" if there is none, or if it depends on another
// setting.
func (s Setting) Default() string {
	c := defaults()
	switch p := s.field(&c).(type) {
	case *string:
		return *p
	case *int:
		return strconv.Itoa(*p)
	}
	return ""
}

// defaults returns the defaults that don't depend on other settings.
func defaults() Config {
	c := Config{}.WithDefaults()
	c.HTTPAdvertise, c.RaftAdvertise, c.Logger = "", "", nil
	return c
}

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

// Load reads a configuration, fills in the defaults and validates it. It reports all errors,
// and where each one is.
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
	for _, s := range Settings {
		if src.Env != nil {
			if v, _ := src.Env(s.Env()); v != "" {
				errs = append(errs, c.set(s, v, origin{"env", s.Env()}))
			}
		}
		if v, ok := src.Flags[s.Name]; ok {
			errs = append(errs, c.set(s, v, origin{"flag", "--" + s.Name}))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return c, err
	}
	c = c.derive()
	return c, c.Validate()
}

// IsSet reports whether [Load] found a setting.
func (c Config) IsSet(name string) bool { return c.origins[name] != origin{} }

// set parses the text of a setting and stores it.
func (c *Config) set(s Setting, text string, o origin) error {
	c.origins[s.Name] = o
	switch p := s.field(c).(type) {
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
	top := doc.Content[0]
	if top.Kind != yaml.MappingNode {
		return []error{fmt.Errorf("%s:%d: a configuration has lines such as \"node-id: n1\"", path, top.Line)}
	}
	var errs []error
	for i := 0; i+1 < len(top.Content); i += 2 {
		key, value := top.Content[i], top.Content[i+1]
		place := fmt.Sprintf("%s:%d", path, key.Line)
		at := slices.IndexFunc(Settings, func(s Setting) bool { return s.Name == key.Value })
		if at < 0 {
			errs = append(errs, fmt.Errorf("%s: unknown key %q%s", place, key.Value, hint(key.Value)))
			continue
		}
		if first, twice := c.origins[key.Value]; twice {
			errs = append(errs, fmt.Errorf("%s: %s is set twice, first at %s", place, key.Value, first.place))
			continue
		}
		if err := c.setNode(Settings[at], value, origin{"file", place}); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

// hint suggests a setting for an unknown key that is spelled almost the same.
func hint(key string) string {
	var names []string
	for _, s := range Settings {
		names = append(names, s.Name)
	}
	if meant := nearest.Word(key, names); meant != "" {
		return fmt.Sprintf("; did you mean %q?", meant)
	}
	return ""
}

// setNode stores a setting from a YAML value. The value must have the right type: a number in
// quotes is an error.
func (c *Config) setNode(s Setting, n *yaml.Node, o origin) error {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	wrong := func(want string) error {
		return fmt.Errorf("%s needs %s", o.label(s.Name), want)
	}
	switch p := s.field(c).(type) {
	case *string:
		if n.ShortTag() != "!!str" {
			return wrong("a string")
		}
	case *int:
		if n.ShortTag() != "!!int" {
			return wrong("a whole number")
		}
	case *bool:
		if n.ShortTag() != "!!bool" {
			return wrong("true or false")
		}
	case *[]string:
		if n.Kind == yaml.SequenceNode {
			c.origins[s.Name] = o
			*p = nil
			for _, e := range n.Content {
				if e.ShortTag() != "!!str" {
					return wrong("a list of strings")
				}
				*p = append(*p, e.Value)
			}
			return nil
		}
		if n.ShortTag() != "!!str" {
			return wrong("a list of strings")
		}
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
	for _, s := range Settings {
		origin := "default"
		if o := c.origins[s.Name]; o.source != "" {
			origin = o.source + " " + o.place
		}
		var v any
		switch p := s.field(&c).(type) {
		case *string:
			v = *p
		case *int:
			v = *p
		case *bool:
			v = *p
		case *[]string:
			v = append([]string{}, *p...) // never null
		}
		out = append(out, Effective{s.Name, v, origin})
	}
	return out
}

// WriteYAML writes all settings as a configuration file, with their origins as comments. [Load]
// can read it.
func (c Config) WriteYAML(w io.Writer) error {
	top := &yaml.Node{Kind: yaml.MappingNode}
	for _, e := range c.Effective() {
		var value yaml.Node
		if err := value.Encode(e.Value); err != nil {
			return err
		}
		if value.Kind == yaml.SequenceNode {
			value.Style = yaml.FlowStyle
		}
		value.LineComment = e.Origin
		top.Content = append(top.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: e.Name}, &value)
	}
	return yaml.NewEncoder(w).Encode(top)
}
