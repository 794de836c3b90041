package backup

import (
	"cmp"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/formats"
)

// skippedSettings compares the backup's settings with those of the cluster that restores it.
func skippedSettings(saved, cluster *catalogfsm.View, hadWebhook bool) (list []api.SkippedSetting) {
	compare := func(name, saved, current string) {
		if saved != current {
			list = append(list, api.SkippedSetting{Name: name, Saved: saved, Current: current})
		}
	}
	if saved.Settings.BucketMemory != 0 { // "no limit" can't be set
		compare("bucket-memory", saved.Settings.BucketMemory.String(), cluster.Settings.BucketMemory.String())
	}
	compare("shards", strconv.Itoa(saved.Shards()), strconv.Itoa(cluster.Shards()))
	compare("replication-factor", cmp.Or(saved.Settings.ReplicationFactor, api.ReplicateToAll),
		cmp.Or(cluster.Settings.ReplicationFactor, api.ReplicateToAll))
	if formats.AutoRepair.In(saved.Format) {
		compare("auto-repair", cmp.Or(saved.Settings.AutoRepair, api.AutoRepairOff), cmp.Or(cluster.Settings.AutoRepair, api.AutoRepairOff))
	}
	webhook := map[bool]string{true: "set", false: api.WebhookOff}
	compare("webhook-url", webhook[hadWebhook], webhook[cluster.Settings.WebhookURL != ""])
	compare("enforcement", saved.Enforcement.Enforcement, cluster.Enforcement.Enforcement)
	if saved.AuthEnabled && !cluster.AuthEnabled { // an old backup is no reason to open a cluster to everyone
		compare("auth", "enabled", "disabled")
	}
	return list
}
