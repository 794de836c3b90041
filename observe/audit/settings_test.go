package audit

import (
	"encoding/json"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/settings"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestEachSettingHasAField(t *testing.T) {
	for _, s := range settings.All {
		var change api.Settings
		s.Set(&change, s.Value(api.Settings{BucketMemory: 1 << 30}))
		line, err := json.Marshal(OfSettings(change))
		testutil.Must(t, err)
		testutil.Equal(t, "the line", string(line), `{"`+s.Field()+`":"`+s.Get(&change)+`"}`)
	}
}
