package oracle

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// layout models the catalog's settings, placement and splits, only to know which commands raise its revision.
type layout struct {
	autoRepair              string
	memory, factor, webhook string

	version uint64 // of the placement
	placed  bool
	leaving []string

	shards, planned int      // without and with the splits that are not done
	committed       int      // the child of the last split that was allowed to fork
	setApart        []uint16 // slots
}

// layoutBody has the fields of the commands that change a layout.
type layoutBody struct {
	SlotMap       api.SlotMap       `json:"slot_map"`
	Memory        string            `json:"bucket_memory"`
	Factor        string            `json:"replication_factor"`
	Webhook       string            `json:"webhook_url"`
	Repair        string            `json:"auto_repair"`
	Version       uint64            `json:"version"`
	AssignedNodes [][]string        `json:"holders"`
	Zones         map[string]string `json:"zones"`
	Leaving       []string          `json:"leaving"`
	To            int               `json:"to"`
	Slot          *uint16           `json:"slot"`
	Child         int               `json:"child"`
	Parent        int               `json:"parent"`
	From          int               `json:"from"`
}

func newLayout(b *catalogBody) layout {
	shards := len(b.SlotMap.Ranges)
	return layout{
		memory: b.Memory, factor: api.ReplicateToAll, webhook: api.WebhookOff, autoRepair: cmp.Or(b.Repair, api.AutoRepairOff),
		shards: shards, planned: shards,
	}
}

// apply reports whether a command has changed anything.
func (l *layout) apply(command string, b *catalogBody) bool {
	switch {
	case command == "set_settings":
		old := *l
		if l.factor = cmp.Or(b.Factor, l.factor); b.Memory != "" && b.Memory != api.Bytes(0).String() {
			l.memory = b.Memory
		}
		l.webhook, l.autoRepair = cmp.Or(b.Webhook, l.webhook), cmp.Or(b.Repair, l.autoRepair)
		return l.webhook != old.webhook || l.factor != old.factor || l.memory != old.memory || l.autoRepair != old.autoRepair
	case command == "set_placement" && b.Version == l.version && (b.AssignedNodes == nil || len(b.AssignedNodes) == l.shards+1):
		l.version, l.placed, l.leaving = l.version+1, b.AssignedNodes != nil, b.Leaving
	case command == "vacate" && !slices.Contains(l.leaving, b.ID):
		l.version, l.leaving = l.version+1, append(l.leaving, b.ID)
	case command == "begin_split" && b.To > l.planned:
		l.planned = b.To
	case command == "begin_split" && b.Slot != nil && !slices.Contains(l.setApart, *b.Slot) && l.planned < api.MaxShards:
		l.planned, l.setApart = l.planned+1, append(l.setApart, *b.Slot)
	case command == "commit_split" && b.Child == l.shards+1 && b.Child > l.committed:
		l.committed = b.Child
	case command == "finish_split" && b.Child == l.shards+1 && b.Child <= l.planned:
		if l.shards++; l.placed {
			l.version++
		}
	default:
		return false
	}
	return true
}
