package policydoc

import (
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
)

// Bounds of an override's time to live.
const (
	minOverrideTTL = api.Duration(time.Second)
	maxOverrideTTL = year
)

// overrideFields are the fields that a document may have. The server sets the last four. It ignores three
// of them, but rejects expires_in_ms: ignoring that would make a temporary override permanent.
var overrideFields = []string{"key", "limits", "reason", "ttl", "expires_in_ms", "author", "at", "revision"}

// ParseOverride reads one override in YAML or JSON. It returns the normalized override,
// without the fields that the server sets, or all errors.
func ParseOverride(doc []byte) (api.Override, []api.FieldError) {
	var c checker
	var o api.Override
	c.readSingle(doc, "override", func(n *yaml.Node) { o = c.readOverride(n) })
	if len(c.errs) > 0 {
		return api.Override{}, c.errors()
	}
	return o, nil
}

// ParseOverrides reads a file of overrides of one policy, separated by "---". It returns all
// overrides or all errors.
func ParseOverrides(file []byte) ([]api.Override, []api.FieldError) {
	var c checker
	var list []api.Override
	c.readFile(file, "key", func(n *yaml.Node) string {
		o := c.readOverride(n)
		list = append(list, o)
		return o.Key
	})
	if len(c.errs) > 0 {
		return nil, c.errors()
	}
	return list, nil
}

func (c *checker) readOverride(n *yaml.Node) (o api.Override) {
	fields, ok := c.readMapping(n, "", "{key: vip:*, limits: [{rate: 100, per: 1s}]}", overrideFields)
	if !ok {
		return o
	}
	if v := c.require(n, "", fields, "key", "key is required; write a key, or a pattern such as vip:*"); v != nil {
		o.Key = c.readKey(v, "key")
		if strings.Contains(strings.TrimSuffix(o.Key, "*"), "*") {
			c.errorf(v, "key", "invalid pattern %s: * is only allowed at the end, as in vip:*", quote(o.Key))
		}
	}
	o.Limits = c.readRequiredLimits(n, "", fields)
	if v := fields["reason"]; v != nil {
		if o.Reason, ok = c.readText(v, "reason"); ok {
			c.addProblem(v, "reason", api.CheckNote("reason", o.Reason))
		}
	}
	if v := fields["ttl"]; v != nil {
		o.TTL, _ = c.readDuration(v, "ttl", minOverrideTTL, maxOverrideTTL)
	}
	if v := fields["expires_in_ms"]; v != nil {
		c.errorf(v, "expires_in_ms", "only the server sets this field; use ttl, such as 720h")
	}
	return o
}
