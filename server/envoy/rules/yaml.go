package rules

import (
	"fmt"

	"go.yaml.in/yaml/v2" // as in the original; v3 rejects some files that it accepts

	"github.com/rlstore/rlstore/internal/text/textfile"
)

// Parse reads a file.
func Parse(name string, file []byte) (Document, error) {
	var d Document
	var tree map[any]any
	text, err := textfile.Decode(file)
	if err == nil {
		err = yaml.Unmarshal(text, &tree)
	}
	if err == nil {
		if err := checkKeys(tree); err != nil {
			return d, fmt.Errorf("%s: config error, %w", name, err)
		}
		err = yaml.Unmarshal(text, &d)
	}
	if err != nil {
		return d, fmt.Errorf("%s: error loading config file: %w", name, err)
	}
	d.Name, d.text = name, text // set last, because a null document clears d
	return d, nil
}

func checkKeys(node any) error {
	switch node := node.(type) {
	case map[any]any:
		for key, value := range node {
			switch name, ok := key.(string); {
			case !ok:
				return fmt.Errorf("key is not of type string: %v", key)
			case places[name] == nil: // as in envoyproxy/ratelimit, a known key is accepted at any level
				return fmt.Errorf("unknown key '%s'", name)
			case name != "metadata":
				if err := checkKeys(value); err != nil {
					return err
				}
			}
		}
	case []any:
		for _, item := range node {
			if _, ok := item.(map[any]any); !ok {
				return fmt.Errorf("yaml file contains list of type other than map: %v", item)
			}
			if err := checkKeys(item); err != nil {
				return err
			}
		}
	}
	return nil
}

// Metadata is a JSON object that is passed on to Envoy.
type Metadata map[string]any

func (m *Metadata) UnmarshalYAML(unmarshal func(any) error) error {
	var tree map[any]any
	err := unmarshal(&tree)
	*m = withStringKeys(tree).(map[string]any)
	return err
}

// withStringKeys converts YAML mappings to JSON objects.
func withStringKeys(node any) any {
	switch node := node.(type) {
	case map[any]any:
		object := map[string]any{}
		for key, value := range node {
			object[fmt.Sprint(key)] = withStringKeys(value)
		}
		return object
	case []any:
		for i := range node {
			node[i] = withStringKeys(node[i])
		}
	}
	return node
}
