package archive

import "github.com/prometheus/client_golang/prometheus"

var (
	descLast = prometheus.NewDesc("rlstore_backup_last_success_timestamp_seconds",
		"Time of this cluster's newest backup at the node's backup destination. "+
			"Investigate if two intervals have passed.", nil, nil)
	descOverdue = prometheus.NewDesc("rlstore_backup_overdue",
		"1 if the last backup attempt failed, or two intervals have passed without one. It should be 0.", nil, nil)
	descOther = prometheus.NewDesc("rlstore_backup_of_other_cluster",
		"1 while a new cluster finds backups from another cluster, which may have lost all its data. "+
			"It should be 0.", nil, nil)
)

// Describe implements [prometheus.Collector].
func (a *Archive) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descLast, descOverdue, descOther} {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (a *Archive) Collect(ch chan<- prometheus.Metric) {
	s, value := a.Status(), map[bool]float64{true: 1}
	if s.Last != nil {
		ch <- prometheus.MustNewConstMetric(descLast, prometheus.GaugeValue, float64(s.Last.SavedAt.Unix()))
	}
	ch <- prometheus.MustNewConstMetric(descOverdue, prometheus.GaugeValue, value[s.Problem != ""])
	ch <- prometheus.MustNewConstMetric(descOther, prometheus.GaugeValue, value[s.OfOtherCluster != nil])
}
