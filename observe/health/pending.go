package health

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/formats"
)

// pendingWork describes the restore and the splits that have not finished.
func pendingWork(c *api.Cluster) (list []string) {
	if c.PendingRestore {
		end := "it expires within an hour"
		if formats.Cancels.In(c.Format.Active) {
			end = "drop it with 'rlstore cluster cancel restore'"
		}
		list = append(list, "a restore has not finished, and has changed nothing yet; if it was interrupted, "+end)
	}
	if c.PendingSplits > 0 {
		list = append(list, DescribeSplits(c))
	}
	return list
}

// DescribeSplits says how many splits are left, and what holds them up.
func DescribeSplits(c *api.Cluster) string {
	text := describe.Count(c.PendingSplits, "split is", "splits are")
	if c.SplitWaitsFor == "" {
		return text + " not done yet"
	}
	text += " waiting for " + c.SplitWaitsFor
	if c.CancelableSplits > 0 {
		text += "; to give up, run 'rlstore cluster cancel split'"
	}
	return text
}
