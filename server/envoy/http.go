package envoy

import (
	"expvar"
	"fmt"
	"io"
	"net/http"
	"strings"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/profile"
)

func (s *service) httpRoutes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/json", func(w http.ResponseWriter, r *http.Request) {
		if err := s.serveJSON(w, r); err != nil {
			// The body must match envoyproxy/ratelimit's, so the reason goes in a header.
			reason := strings.Join(strings.Fields(err.Error()), " ")
			w.Header().Set("Rlstore-Error", fmt.Sprintf("%.300q", reason))
			http.Error(w, "Bad Request", http.StatusBadRequest)
		}
	})
	mux.HandleFunc("/healthcheck", func(w http.ResponseWriter, r *http.Request) {
		resp, _ := s.health.Check(r.Context(), &healthpb.HealthCheckRequest{})
		if resp.GetStatus() != healthpb.HealthCheckResponse_SERVING {
			if err := s.healthError(); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			} else {
				w.WriteHeader(http.StatusInternalServerError)
			}
			return
		}
		io.WriteString(w, "OK")
	})
	return mux
}

func (s *service) serveJSON(w http.ResponseWriter, r *http.Request) error {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, api.MaxBody))
	if err != nil {
		return err
	}
	var req rls.RateLimitRequest
	if err := protojson.Unmarshal(body, &req); err != nil {
		return err
	}
	resp, err := s.decideTraced(r.Context(), &req, r.Header.Values("Traceparent"))
	if err != nil {
		return err
	}
	if body, err = protojson.Marshal(resp); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	if resp.OverallCode == rls.RateLimitResponse_OVER_LIMIT {
		w.WriteHeader(http.StatusTooManyRequests)
	}
	w.Write(body)
	return nil
}

func (s *service) debugRoutes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "/debug/pprof/: profiles\n/rlconfig: the limits in force\n/stats: counters\n")
	})
	mux.HandleFunc("/rlconfig", func(w http.ResponseWriter, _ *http.Request) {
		if config := s.config.Load(); config != nil {
			config.Print(w)
		}
	})
	mux.HandleFunc("/stats", func(w http.ResponseWriter, _ *http.Request) {
		expvar.Do(func(v expvar.KeyValue) { fmt.Fprintf(w, "%s: %s\n", v.Key, v.Value) })
		io.WriteString(w, s.stats.String())
	})
	mux.Handle("/debug/pprof/", profile.Handler())
	return mux
}

func (s *service) serveMetrics(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != s.metricsPath {
		http.NotFound(w, r)
		return
	}
	_ = s.stats.Flush() // this sink can't fail
	s.metrics.ServeHTTP(w, r)
}
