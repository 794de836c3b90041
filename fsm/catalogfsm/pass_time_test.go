package catalogfsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// catalogWithOverrides returns a catalog whose overrides were set at the given time, and expire one per second.
func catalogWithOverrides(t *testing.T, format uint8, at time.Time, overrides int) *Machine {
	m := New()
	applyNext(t, m, 5, Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: format}})
	applyNext(t, m, 5, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "p", 1)}})
	edit := &EditOverrides{Policy: "p", Note: Note{At: at.Format(time.RFC3339)}}
	for i := range overrides {
		ttl := api.Duration(time.Duration(i+1) * time.Second)
		edit.Put = append(edit.Put, api.Override{Key: fmt.Sprint(i), Action: api.ActionAllow, TTL: ttl})
	}
	applyNext(t, m, 5, Command{EditOverrides: edit})
	return m
}

func TestManyOverridesExpireInFewChanges(t *testing.T) {
	m := catalogWithOverrides(t, 4, time.Unix(0, 0), 1000)
	changes := m.PassTime(0, int64(900*time.Second))
	testutil.Between(t, "changes", len(changes), maxChanges/2, maxChanges+1)
	testutil.Equal(t, "overrides", m.View().overrideCount, 100)
}

// Such a backup has the stamp of the last entry.
func TestOverridesInAnOldBackupDoNotLastLonger(t *testing.T) {
	set := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	m := catalogWithOverrides(t, 3, set, 60)
	m.PassTime(m.StampTime(set.Add(40*time.Second).UnixNano()), set.Add(51*time.Second).UnixNano())
	testutil.Equal(t, "overrides", m.View().overrideCount, 10)
}
