package catalogfsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestManyOverridesExpireInFewChanges(t *testing.T) {
	m, edit := New(), &EditOverrides{Policy: "p"}
	applyNext(t, m, 5, Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: 4}})
	applyNext(t, m, 5, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "p", 1)}})
	for i := range 1000 {
		ttl := api.Duration(time.Duration(i+1) * time.Second)
		edit.Put = append(edit.Put, api.Override{Key: fmt.Sprint(i), Action: api.ActionAllow, TTL: ttl})
	}
	applyNext(t, m, 5, Command{EditOverrides: edit})
	changes := m.PassTime(0, int64(900*time.Second))
	testutil.Between(t, "changes", len(changes), maxChanges/2, maxChanges+1)
	testutil.Equal(t, "overrides", m.View().overrideCount, 100)
}
