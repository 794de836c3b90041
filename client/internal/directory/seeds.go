package directory

import (
	"context"
	"log/slog"
)

// checkSeeds logs an error for each seed that is in another cluster. Clients use whichever cluster answers first, so
// each cluster would allow the whole limit.
func (d *Directory) checkSeeds(clusterID string) {
	ctx := d.cfg.Tasks.Context()
	if len(d.seeds) < 2 || !d.cfg.Logger.Enabled(ctx, slog.LevelError) {
		return
	}
	for _, seed := range d.seeds {
		attempt, cancel := context.WithTimeout(ctx, refreshTimeout)
		v, err := seed.Version(attempt)
		cancel()
		if err == nil && v.ClusterID != "" && v.ClusterID != clusterID {
			d.cfg.Logger.Error("rlstore: the endpoints belong to different clusters, which don't share their counts",
				"endpoint", seed.String(), "its_cluster", v.ClusterID, "cluster_in_use", clusterID)
		}
	}
}
