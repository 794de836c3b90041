package backup

import (
	"cmp"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/cluster/settings"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// skippedSettings compares the backup's settings with those of the cluster that restores it.
func skippedSettings(saved, cluster *catalogfsm.View, hadWebhook bool) (list []api.SkippedSetting) {
	compare := func(name, saved, current string) {
		if saved != current {
			list = append(list, api.SkippedSetting{Name: name, Saved: saved, Current: current})
		}
	}
	was, is := saved.Settings, cluster.Settings
	webhook := map[bool]string{true: "set"} // a backup has no URL
	was.WebhookURL, is.WebhookURL = webhook[hadWebhook], webhook[is.WebhookURL != ""]
	for _, s := range settings.All {
		if s.Since.In(max(formats.First, saved.Format)) && s.Value(was) != "" { // "no limit" can't be set
			compare(s.Name, s.Value(was), cmp.Or(s.Value(is), "no limit"))
		}
	}
	compare("shards", strconv.Itoa(saved.Shards()), strconv.Itoa(cluster.Shards()))
	compare("enforcement", saved.Enforcement.Enforcement, cluster.Enforcement.Enforcement)
	if saved.AuthEnabled && !cluster.AuthEnabled { // an old backup is no reason to open a cluster to everyone
		compare("auth", "enabled", "disabled")
	}
	return list
}
