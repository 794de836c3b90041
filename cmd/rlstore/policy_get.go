package main

import (
	"context"
	"encoding/json"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newPolicyGet(a *app) *cobra.Command {
	return &cobra.Command{
		Use:         "get NAME",
		Short:       "Print a policy as YAML, ready for 'policy apply'",
		SuggestFor:  []string{"cat", "describe", "export", "show"},
		Example:     `  rlstore policy get api > api.yaml`,
		Annotations: needs(api.RoleRead),
		Args:        argsBetween(1, 1),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			p, err := c.Policy(ctx, args[0])
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.print(p, nil)
			}
			doc, err := policyYAML(p)
			if err != nil {
				return err
			}
			_, err = a.stdout.Write(doc)
			return err
		}),
	}
}

// policyYAML writes a policy the way people do, with a line for each field and each limit. The
// fields have the same order as in JSON.
func policyYAML(p api.Policy) ([]byte, error) {
	p.ZoneRules = nil // the server adds them
	text, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil { // JSON is YAML
		return nil, err
	}
	setYAMLStyle(doc.Content[0], 0)
	return yaml.Marshal(&doc)
}

// setYAMLStyle sets the style of a node and its children: block style, except that deeply nested mappings such as
// limits take a single line.
func setYAMLStyle(n *yaml.Node, depth int) {
	n.Style = 0
	if n.Kind == yaml.MappingNode && depth > 1 {
		n.Style = yaml.FlowStyle
	}
	for _, c := range n.Content {
		setYAMLStyle(c, depth+1)
	}
}
