package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// These are rough guesses for the estimate. The provider's report decides what is charged.
const (
	bytesPerToken     = 4    // typical for English text
	fileBytesPerToken = 40   // for base64-encoded PDFs and audio
	tokensPerImage    = 1600 // the providers scale images down, so their size in bytes says little
)

type object = map[string]any

// content is what the nested parts of a request add to its cost.
type content struct {
	models      []string // the models that fallbacks and tools use
	mediaBytes  int      // the part of the request that isn't text
	mediaTokens int
}

// scan visits all of v, because messages can contain tools, and the results of tools can contain images.
func (c *content) scan(v any) error {
	switch v := v.(type) {
	case []any:
		for _, item := range v {
			if err := c.scan(item); err != nil {
				return err
			}
		}
	case object:
		if err := c.add(v); err != nil {
			return err
		}
		for name, item := range v {
			if isFreeForm(v, name) {
				continue
			}
			if err := c.scan(item); err != nil {
				return err
			}
		}
	}
	return nil
}

// isFreeForm reports whether a field holds the arguments or the schema of a tool. The model reads those as text,
// whatever they look like.
func isFreeForm(parent object, name string) bool {
	return name == "input" && strings.HasSuffix(textAt(parent, "type"), "tool_use") ||
		name == "input_schema" || name == "input_examples" || name == "parameters" || name == "schema"
}

// add counts one part of a request.
func (c *content) add(part object) error {
	switch kind := textAt(part, "type"); kind {
	case "image", "image_url", "input_image", "computer_screenshot", "image_generation_call":
		c.mediaTokens += tokensPerImage
		c.mediaBytes += len(textAt(part, "source", "data")) + len(textAt(part, "image_url", "url")) +
			len(textAt(part, "image_url")) + len(textAt(part, "result"))
	case "document", "file", "input_file", "input_audio":
		size := len(textAt(part, "input_audio", "data"))
		file := textAt(part, "file", "file_data") + textAt(part, "file_data")
		if !strings.HasPrefix(file, "data:") || strings.HasPrefix(file, "data:application/pdf") { // others are text
			size += len(file)
		}
		if textAt(part, "source", "type") == "base64" { // a document can also be plain text
			size += len(textAt(part, "source", "data"))
		}
		c.mediaTokens += size / fileBytesPerToken
		c.mediaBytes += size
	case "image_generation": // it runs an image model, whose tokens are not in the response's usage
		return errors.New("this gateway doesn't offer the tool image_generation")
	default:
		if strings.HasPrefix(kind, "advisor_") {
			c.addModelOf(part)
		}
	}
	return nil
}

// addModelOf notes the model of a tool, if it has one.
func (c *content) addModelOf(v any) {
	if part, _ := v.(object); part["model"] != nil {
		c.models = append(c.models, fmt.Sprint(part["model"]))
	}
}

// textAt returns the string at a path of field names, or "" if there is none.
func textAt(v any, path ...string) string {
	for _, name := range path {
		parent, _ := v.(object)
		v = parent[name]
	}
	text, _ := v.(string)
	return text
}

// decode reads one JSON value. It rejects repeated fields, because the provider might read the other one.
func decode(d *json.Decoder) (any, error) {
	token, err := d.Token()
	var v any
	switch token {
	case json.Delim('['):
		var list []any
		for d.More() {
			item, err := decode(d)
			if err != nil {
				return nil, err
			}
			list = append(list, item)
		}
		v = list
	case json.Delim('{'):
		fields := object{}
		for d.More() {
			key, err := d.Token()
			if err != nil {
				return nil, err
			}
			name, _ := key.(string)
			if _, repeated := fields[name]; repeated {
				return nil, fmt.Errorf("the field %.40q appears twice", name)
			}
			if fields[name], err = decode(d); err != nil {
				return nil, err
			}
		}
		v = fields
	default:
		return token, err
	}
	_, err = d.Token() // the closing bracket
	return v, err
}
