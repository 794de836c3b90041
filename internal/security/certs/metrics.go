package certs

import (
	"github.com/prometheus/client_golang/prometheus"
)

var (
	descExpiry = prometheus.NewDesc("rlstore_certificate_expiry_timestamp_seconds",
		"Expiry time of the certificate or its CA, in Unix seconds.",
		[]string{"port"}, nil)
	descWarning = prometheus.NewDesc("rlstore_certificate_warning_timestamp_seconds",
		"Time at which certificate expiry warnings begin, in Unix seconds. Renew the certificate before then.",
		[]string{"port"}, nil)
	descBroken = prometheus.NewDesc("rlstore_certificates_broken",
		"1 if the newest certificate files can't be used, and the old ones stay in use. "+
			"Investigate if it stays at 1 for a minute.", nil, nil)
)

func (s *Store) Describe(ch chan<- *prometheus.Desc) {
	ch <- descExpiry
	ch <- descWarning
	ch <- descBroken
}

func (s *Store) Collect(ch chan<- prometheus.Metric) {
	current := s.current.Load()
	for port, c := range map[string]*certificate{"http": current.api, "raft": current.node} {
		if c != nil {
			ch <- prometheus.MustNewConstMetric(descExpiry, prometheus.GaugeValue, float64(c.expires.Unix()), port)
			ch <- prometheus.MustNewConstMetric(descWarning, prometheus.GaugeValue, float64(warnFrom(c.due).Unix()), port)
		}
	}
	broken := 0.0
	if s.broken.Load() != nil {
		broken = 1
	}
	ch <- prometheus.MustNewConstMetric(descBroken, prometheus.GaugeValue, broken)
}
