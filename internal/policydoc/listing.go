package policydoc

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/yamltext"
)

// ParseListing reads overrides and bans as rlstore lists them in JSON, or what jq has selected from that: arrays of
// them, or single ones. It checks only their names and actions. ok is false for any other file.
func ParseListing(file []byte) (list []api.Override, ok bool) {
	text, _ := yamltext.ToUTF8(file)
	for d := json.NewDecoder(bytes.NewReader(text)); d.More(); ok = true {
		var value json.RawMessage
		var whole struct{ Overrides, Bans []api.Override }
		var some []api.Override
		var one api.Override
		switch {
		case d.Decode(&value) != nil:
			return nil, false
		case json.Unmarshal(value, &some) == nil:
			list = append(list, some...)
		case json.Unmarshal(value, &whole) == nil && (whole.Overrides != nil || whole.Bans != nil):
			list = slices.Concat(list, whole.Overrides, whole.Bans)
		case json.Unmarshal(value, &one) == nil:
			list = append(list, one)
		default:
			return nil, false
		}
	}
	isForeign := func(o api.Override) bool {
		return o.Key+o.Network == "" || o.Action != "" && !slices.Contains(policy.Actions, o.Action)
	}
	return list, ok && !slices.ContainsFunc(list, isForeign)
}
