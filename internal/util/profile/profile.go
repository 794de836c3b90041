// Package profile serves Go's runtime profiles (pprof).
package profile

import (
	"net/http"
	"net/http/pprof"
)

// Handler serves /debug/pprof/. It leaves out the command line, which may contain secrets.
func Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return mux
}
