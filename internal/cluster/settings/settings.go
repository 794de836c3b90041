// Package settings is the single table of cluster settings. The CLI, the HTTP API, the catalog and restores are all
// driven by its rows.
package settings

import (
	"cmp"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A Setting describes a field of [api.Settings]. Its values are texts, and "" leaves it alone in a change.
type Setting struct {
	Name    string // on the command line
	Values  string // for a usage line
	Help    string // lines of up to 76 characters
	Default string // the value in formats that lack the setting. The catalog stores it as ""
	Since   formats.Rule

	Get   func(*api.Settings) string
	Set   func(*api.Settings, string)  // takes what Get or Parse returns
	Parse func(string) (string, error) // reads what a person has written
}

// All lists the settings, the oldest first.
var All = []Setting{{
	Name: "bucket-memory", Values: "SIZE", Since: formats.First,
	Help: `limits the memory for buckets on each node, such as 1GiB. Beyond that, new
keys share overflow buckets. A node needs four times this much memory`,
	Get: func(s *api.Settings) string {
		if s.BucketMemory == 0 {
			return ""
		}
		return s.BucketMemory.String()
	},
	Set: func(s *api.Settings, value string) { _ = s.BucketMemory.UnmarshalText([]byte(cmp.Or(value, "0B"))) },
	Parse: func(text string) (string, error) {
		var size api.Bytes
		if err := size.UnmarshalText([]byte(text)); err != nil {
			return "", api.NewProblem(api.InvalidRequest, "bucket_memory: %v", err)
		}
		return size.String(), nil
	},
}, {
	Name: "replication-factor", Values: "all|3|5", Default: api.ReplicateToAll,
	Since: formats.Splits,
	Help: `how many nodes hold each shard: all (default), 3 or 5. With 3 or 5, adding
nodes increases throughput. With 3, the cluster can lose one node; with 5, two`,
	Get: func(s *api.Settings) string { return s.ReplicationFactor },
	Set: func(s *api.Settings, value string) { s.ReplicationFactor = value },
	Parse: func(text string) (string, error) {
		if text == "" {
			return "", api.NewProblem(api.InvalidRequest, "replication_factor is empty; use all, 3 or 5")
		}
		return text, (&api.Settings{ReplicationFactor: text}).Check()
	},
}, {
	Name: "webhook-url", Values: "URL|off", Default: api.WebhookOff,
	Since: formats.Webhooks,
	Help: `the URL that gets each warning of warn_at, or off (default), which also
discards those that are waiting. Nodes need --webhook-secret-file`,
	Get:   func(s *api.Settings) string { return s.WebhookURL },
	Set:   func(s *api.Settings, value string) { s.WebhookURL = value },
	Parse: func(text string) (string, error) { return text, api.CheckWebhookURL(text) },
}, {
	Name: "auto-repair", Values: "DURATION|off", Default: api.AutoRepairOff,
	Since: formats.AutoRepair,
	Help: `how long a node must be unresponsive before it is replaced by an empty node
with its ID or its replicas are moved: 5m (default in new clusters), or off`,
	Get:   func(s *api.Settings) string { return s.AutoRepair },
	Set:   func(s *api.Settings, value string) { s.AutoRepair = value },
	Parse: api.ParseAutoRepair,
}}

// Field returns the setting's name in JSON.
func (s *Setting) Field() string { return strings.ReplaceAll(s.Name, "-", "_") }

// Value returns what applies in a cluster that stores these settings.
func (s *Setting) Value(stored api.Settings) string { return cmp.Or(s.Get(&stored), s.Default) }

// Change is [api.Settings] as the JSON of a change, which has only the settings that it names.
type Change struct {
	BucketMemory      api.Bytes `json:"bucket_memory,omitempty"`
	ReplicationFactor string    `json:"replication_factor,omitempty"`
	WebhookURL        string    `json:"webhook_url,omitempty"`
	AutoRepair        string    `json:"auto_repair,omitempty"`
}

// After returns the settings to store after a change.
func After(stored, change api.Settings) api.Settings {
	for _, s := range All {
		switch value := s.Get(&change); value {
		case "":
		case s.Default:
			s.Set(&stored, "")
		default:
			s.Set(&stored, value)
		}
	}
	return stored
}

// Redacted returns s without credentials.
func Redacted(s api.Settings) api.Settings {
	s.WebhookURL = api.RedactWebhookURL(s.WebhookURL)
	return s
}
