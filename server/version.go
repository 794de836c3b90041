package server

import (
	"runtime"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
)

// release is the version of this source tree. This is the only place where it is defined.
const release = "0.19.0"

// Version describes this build.
func Version() api.Version {
	v := api.Version{Version: release, GoVersion: runtime.Version()}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				v.Revision = s.Value
			}
		}
	}
	return v
}

// buildInfo exposes the version as a metric.
func buildInfo() prometheus.Collector {
	v := Version()
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name:        "rlstore_build_info",
		Help:        "Always 1. The labels should be the same on all nodes, except during an upgrade.",
		ConstLabels: prometheus.Labels{"version": v.Version, "revision": v.Revision, "goversion": v.GoVersion},
	}, func() float64 { return 1 })
}
