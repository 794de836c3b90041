package catalogfsm

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const fieldsFile = "testdata/fields.txt"

const howToAddAField = `An older node exits at a field that it doesn't know. To add one:
1. Give it omitempty or omitzero, and add a rule to internal/wire/formats, in a format that isn't released.
2. Make Command.CheckFormat reject it in older formats (for a policy, in policy.CheckPolicyFormat), and test that.
   If only snapshots have the field, leave it empty in older formats.
3. Use it in that format's log and snapshot in testdata, and replay them in TestFormatsNeverChange.
4. Add its line to ` + fieldsFile + `.
See docs/decisions/0021-formats.md.`

// The recorded logs can't show a new field, because it is empty in all of them.
func TestANewFieldNeedsANewFormat(t *testing.T) {
	fields := map[string]bool{}
	for _, stored := range []any{ // all that decodeStrict reads
		Command{}, storedHead{}, Token{}, pastPools{}, api.Policy{}, overrideChange{},
		storedOverride{}, storedTerms{},
	} {
		collectFields(reflect.TypeOf(stored), fields)
	}
	for _, known := range strings.Split(strings.TrimSpace(testutil.ReadFile(t, fieldsFile)), "\n") {
		if !fields[known] {
			t.Errorf("%q is gone, but old logs may have it. If you only renamed a type, update %s", known, fieldsFile)
		}
		delete(fields, known)
	}
	if len(fields) > 0 {
		added := strings.Join(slices.Sorted(maps.Keys(fields)), "\n")
		t.Errorf("the catalog's entries or snapshots have new fields:\n%s\n\n%s", added, howToAddAField)
	}
}

// collectFields adds a line such as "api.Limit rate,omitempty" for each field in a type's JSON, at any depth.
func collectFields(typ reflect.Type, fields map[string]bool) {
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		collectFields(typ.Elem(), fields)
	case reflect.Struct:
		for field := range typ.Fields() {
			tag := field.Tag.Get("json")
			if tag == "" || tag[0] == ',' {
				tag = field.Name + tag
			}
			isStored := tag != "-" && (field.IsExported() || field.Anonymous)
			line := typ.String() + " " + tag
			if isStored && !fields[line] {
				fields[line] = true
				collectFields(field.Type, fields)
			}
		}
	}
}
