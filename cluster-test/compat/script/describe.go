package script

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/snapshot"
)

// Equal reports whether two facts are the same, byte for byte.
func (f Fact) Equal(other Fact) bool {
	return f.Name == other.Name && f.Shard == other.Shard && bytes.Equal(f.Data, other.Data)
}

func (p *Policy) describe() string {
	text := "\n    policy: " + describeSet(p.Set)
	for _, key := range slices.Sorted(maps.Keys(p.Overrides)) {
		text += fmt.Sprintf("\n    override for %q: %s", key, describeSet(p.Overrides[key]))
	}
	return text
}

func describeOp(op wire.Op) string {
	kind := op.Kind
	op.Kind = 0
	return kind.String() + " " + describeFields(op)
}

func describeSet(encoded []byte) string {
	set, _, err := wire.CutLimitSet(encoded)
	if err != nil {
		return fmt.Sprintf("%v: %x", err, encoded)
	}
	return describeFields(set)
}

func describeReply(encoded []byte) string {
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return fmt.Sprintf("%v: %x", err, encoded)
	}
	text := fmt.Sprintf("%s, replayed %t", describeFields(reply.Commit), reply.Replayed)
	for i := range reply.N {
		var result wire.Result
		if _, err := reply.Next(&result); err != nil {
			return fmt.Sprintf("%s\n      %v: %x", text, err, encoded)
		}
		text += fmt.Sprintf("\n      %d: %s", i, describeResult(&result))
	}
	for i, set := range reply.Sets {
		text += fmt.Sprintf("\n      set %d: %s", i, describeFields(set))
	}
	return text
}

var statuses = [...]string{
	"denied", "allowed", "state", "refunded", "reset", "error", "held", "settled", "released", "renewed", "leased",
	wire.StatusGrant: "grant",
}

func describeResult(r *wire.Result) string {
	rest := *r
	rest.Status = 0
	if !r.OwnCommit {
		rest.Commit = wire.Result{}.Commit
	}
	return statuses[r.Status] + " " + describeFields(rest)
}

// describeSnapshot has a line for each record; see fsm/snapshot_write.go.
func describeSnapshot(data []byte) string {
	r, err := snapshot.NewReader(bytes.NewReader(data))
	if err != nil {
		return fmt.Sprintf(" %v: %x", err, data)
	}
	var text strings.Builder
	text.WriteString(" " + describeFields(r.Header()))
	for {
		kind, payload, err := r.Next()
		if err != nil {
			return text.String()
		}
		fmt.Fprintf(&text, "\n      record %d: %+q", kind, payload)
	}
}

// describeFields is like the verb %+v, but leaves out zeros, follows pointers, and decodes receipts and costs.
func describeFields(value any) string {
	switch value := value.(type) {
	case wire.Costs:
		return fmt.Sprint(maps.Collect(value.All()))
	case wire.Receipt:
		charge, err := value.Charge()
		if err != nil {
			return fmt.Sprintf("%x", string(value))
		}
		return describeFields(charge)
	}
	var parts []string
	switch v := reflect.Indirect(reflect.ValueOf(value)); v.Kind() {
	case reflect.String:
		return fmt.Sprintf("%+q", v.String())
	case reflect.Array:
		return fmt.Sprintf("%x", v)
	case reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, describeFields(v.Index(i).Interface()))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case reflect.Struct:
		for i := range v.NumField() {
			field := v.Type().Field(i)
			if field.IsExported() && !v.Field(i).IsZero() {
				parts = append(parts, field.Name+":"+describeFields(v.Field(i).Interface()))
			}
		}
		return "{" + strings.Join(parts, " ") + "}"
	}
	return fmt.Sprint(value)
}
