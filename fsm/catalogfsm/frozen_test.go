package catalogfsm

import (
	"testing"

	"github.com/rlstore/rlstore/api"
)

// The values are literals, because the API's bounds may change. Never change a row: logs may have what it accepts.
func TestTheCheckOfSettingsIsFrozen(t *testing.T) {
	for settings, want := range map[api.Settings]bool{
		{}:                         false,
		{BucketMemory: -1}:         false,
		{BucketMemory: 1<<20 - 1}:  false,
		{BucketMemory: 1 << 20}:    true,
		{BucketMemory: 1 << 40}:    true,
		{BucketMemory: 1<<40 + 1}:  false,
		{ReplicationFactor: "all"}: true,
		{ReplicationFactor: "3"}:   true,
		{ReplicationFactor: "5"}:   true,
		{ReplicationFactor: "7"}:   false,
		{ReplicationFactor: "ALL"}: false,
		{WebhookURL: "not a URL"}:  true,
		{AutoRepair: "1ns"}:        true,
		{AutoRepair: "soon"}:       true,

		{BucketMemory: 1, ReplicationFactor: "3"}:       false,
		{BucketMemory: 1 << 20, ReplicationFactor: "4"}: false,
	} {
		if err := check(&SetSettings{settings}); (err == nil) != want {
			t.Errorf("%+v: got %v; want it accepted: %t", settings, err, want)
		}
	}
}
