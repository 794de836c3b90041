package policydoc

import (
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/limitheader"
)

// Bounds of the field check.
const (
	maxKeySources = 8
	maxProxies    = 16
)

var headerName = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`)

// readCheck reads how /v1/check finds a request's key.
func (c *checker) readCheck(n *yaml.Node) *api.Check {
	check := policy.DefaultCheck
	fields, _ := c.readMapping(n, "check", "{key: [secret:X-Api-Key, address]}", []string{"key", "proxies"})
	if v := fields["key"]; v != nil {
		switch {
		case v.Kind == yaml.ScalarNode:
			check.Key = []string{c.readKeySource(v, "check.key")}
		case v.Kind == yaml.SequenceNode && (len(v.Content) == 0 || len(v.Content) > maxKeySources):
			c.errorf(v, "check.key", "must have 1 to %d sources, such as [secret:X-Api-Key, address]", maxKeySources)
		default:
			check.Key = c.readList(v, "check.key", "secret:X-Api-Key, address", c.readKeySource)
		}
	}
	if v := fields["proxies"]; v != nil {
		proxies, _ := c.readWholeNumber(v, "check.proxies", maxProxies)
		check.Proxies = int(proxies)
	}
	return &check
}

func (c *checker) readKeySource(n *yaml.Node, path string) string {
	if n.Kind == yaml.MappingNode {
		c.errorf(n, path, "must be text such as secret:X-Api-Key, without a space after the colon")
		return ""
	}
	source, ok := c.readText(n, path)
	kind, name, _ := strings.Cut(source, ":")
	source = strings.ToLower(kind) + source[len(kind):]
	switch kind = strings.ToLower(kind) + ":"; {
	case !ok || source == api.KeyAddress || source == api.KeyNetwork:
	case kind != api.KeyHeader && kind != api.KeySecret:
		c.errorf(n, path, "invalid source %s; use address, network, header:NAME or secret:NAME", quote(source))
	case !headerName.MatchString(name):
		c.errorf(n, path, "invalid header name %s; use a name such as X-Api-Key", quote(name))
	case strings.EqualFold(name, api.HeaderToken):
		c.errorf(n, path, "%s has the proxy's own access token; use a header of the end user", name)
	}
	return source
}

// readHeaders reads a list of headers, or none.
func (c *checker) readHeaders(n *yaml.Node) []string {
	const path = "headers"
	read := func(n *yaml.Node, path string) string { return c.readChoice(n, path, policy.Headers) }
	switch word := strings.ToLower(n.Value); {
	case n.Kind != yaml.ScalarNode:
	case word == limitheader.None:
		return []string{read(n, path)}
	case word == "off", word == "false", word == "no":
		c.errorf(n, path, "invalid value %s; to hide all headers, write none", quote(n.Value))
		return nil
	}
	headers := c.readList(n, path, policy.Headers[0], read)
	if len(headers) > 1 && slices.Contains(headers, limitheader.None) {
		c.errorf(n, path, "none hides all headers, so it must stand alone; remove it or the other values")
	}
	return headers
}
