package policydoc

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/yamltext"
)

// ParseNetworks reads a block list: an address or a network on each line, and comments after # or ;. It returns each network once,
// in the form of [api.Override.Network], or the first errors.
func ParseNetworks(file []byte) (networks []string, errs []api.FieldError) {
	const maxErrors = 10 // a failed download is a page of them
	text, problem := yamltext.ToUTF8(file)
	if problem != nil {
		return nil, []api.FieldError{*problem}
	}
	seen := map[string]bool{}
	for i, line := range strings.Split(string(text), "\n") {
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			line = line[:comment]
		}
		if line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")); line == "" { // lists that were joined keep their marks
			continue
		}
		network, err := policy.ParseNetwork(line)
		if err != nil {
			if errs = append(errs, api.FieldError{Line: i + 1, Message: api.AsProblem(err).Detail}); len(errs) == maxErrors {
				break
			}
		} else if name := network.String(); !seen[name] {
			seen[name], networks = true, append(networks, name)
		}
	}
	switch {
	case errs != nil:
		return nil, errs
	case networks == nil:
		return nil, []api.FieldError{{Message: "the list has no network; write one on each line, such as 192.0.2.0/24"}}
	}
	return networks, nil
}
