package policydoc

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/text/yamltext"
)

var listingStart = regexp.MustCompile(`(?is)^\s*(null\b|\[\s*\]|[\[{].*"(key|network|overrides|bans)"\s*:)`)

// ParseListing reads overrides and bans as rlstore lists them in JSON, or what jq has selected from that: arrays of
// them, or single ones. It checks only their names and actions. isListing is false for any other file.
func ParseListing(file []byte) (list []api.Override, isListing bool, _ error) {
	text, _ := yamltext.ToUTF8(file)
	if !listingStart.Match(text) {
		return nil, false, nil
	}
	for d := json.NewDecoder(bytes.NewReader(text)); ; {
		var value json.RawMessage
		if err := d.Decode(&value); err == io.EOF {
			return list, true, nil
		} else if err != nil {
			return nil, true, fmt.Errorf("the JSON is invalid from entry %d on: %w", len(list)+1, err)
		}
		for _, entry := range entriesOf(value) {
			o, err := parseListed(entry)
			if err != nil {
				return nil, true, fmt.Errorf("entry %d: %w", len(list)+1, err)
			}
			list = append(list, o)
		}
	}
}

func entriesOf(value json.RawMessage) (entries []json.RawMessage) {
	var whole struct{ Overrides, Bans []json.RawMessage }
	switch {
	case json.Unmarshal(value, &entries) == nil:
		return entries
	case json.Unmarshal(value, &whole) == nil && (whole.Overrides != nil || whole.Bans != nil):
		return slices.Concat(whole.Overrides, whole.Bans)
	}
	return []json.RawMessage{value}
}

func parseListed(entry json.RawMessage) (o api.Override, _ error) {
	err := json.Unmarshal(entry, &o)
	wrong, hasWrongType := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case hasWrongType:
		return o, fmt.Errorf("%s can't be a JSON %s", cmp.Or(wrong.Field, "an entry"), wrong.Value)
	case err != nil:
		return o, err
	case o.Key+o.Network == "":
		return o, errors.New("it has neither a key nor a network")
	case o.Action != "" && !slices.Contains(policy.Actions, o.Action):
		return o, fmt.Errorf("the action %s is unknown", quote(o.Action))
	}
	return o, nil
}
