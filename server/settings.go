package server

import (
	"strconv"
	"strings"
)

// Setting is one setting of the configuration. Users set it with the flag --Name, the
// environment variable [Setting.Env], or the key Name in a configuration file.
type Setting struct {
	Name  string
	About string // help text; the word in backquotes stands for the value
	Bool  bool   // the flag needs no value

	field func(*Config) any // *string, *int, *bool or *[]string
}

// Settings lists all settings, in the order of the help text.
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
