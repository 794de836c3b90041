package backup

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

// skippedSettings compares the backup's settings with those of the cluster that restores it.
func (c *contents) skippedSettings(cluster *catalogfsm.View) (list []api.SkippedSetting) {
	compare := func(name, saved, current string) {
		if saved != current {
			list = append(list, api.SkippedSetting{Name: name, Saved: saved, Current: current})
		}
	}
	saved := c.catalog.View()
	if saved.Settings.BucketMemory != 0 { // "no limit" can't be set
		compare("bucket-memory", saved.Settings.BucketMemory.String(), cluster.Settings.BucketMemory.String())
	}
	compare("replication-factor", cmp.Or(saved.Settings.ReplicationFactor, api.ReplicateToAll),
		cmp.Or(cluster.Settings.ReplicationFactor, api.ReplicateToAll))
	webhook := map[bool]string{true: "set", false: api.WebhookOff}
	compare("webhook-url", webhook[c.hadWebhook], webhook[cluster.Settings.WebhookURL != ""])
	compare("enforcement", saved.Enforcement.Enforcement, cluster.Enforcement.Enforcement)
	auth := map[bool]string{true: "enabled", false: "disabled"}
	compare("auth", auth[saved.AuthEnabled], auth[cluster.AuthEnabled])
	return list
}
