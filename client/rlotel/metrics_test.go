package rlotel_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rlotel"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestMetricsCountEachResult(t *testing.T) {
	reader := sdkmetric.NewManualReader()
	observer, err := rlotel.Metrics(sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)))
	testutil.Must(t, err)
	store := rltest.New(t, `{name: api, limits: [{rate: 2, per: 1h}]}
---
{name: trial, limits: [{rate: 1, per: 1h}], enforcement: shadow}`)
	c := store.Client(client.WithObserver(observer), client.WithTimeout(time.Second))
	for _, policy := range []string{"api", "api", "api", "trial", "trial", "missing"} {
		_, _ = c.Take(t.Context(), policy, "k", 1)
	}
	store.SetOutage(rltest.NoLeader)
	limit := rlhttp.New(c, "api", rlhttp.FailOpen(), rlhttp.OnError(func(*http.Request, error) {}))
	limit(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))

	var data metricdata.ResourceMetrics
	testutil.Must(t, reader.Collect(t.Context(), &data))
	m := data.ScopeMetrics[0].Metrics[0]
	testutil.Equal(t, "the name", m.Name, "rlstore.client.decision.duration")
	counts := map[string]uint64{}
	for _, point := range m.Data.(metricdata.Histogram[float64]).DataPoints {
		var values []string
		for _, a := range point.Attributes.ToSlice() {
			values = append(values, a.Value.AsString())
		}
		counts[fmt.Sprint(values)] = point.Count
	}
	testutil.Equal(t, "the counts", fmt.Sprint(counts), fmt.Sprint(map[string]int{
		"[take api allowed store]": 2, "[take api denied store]": 1, "[take api failed_open ]": 1,
		"[take trial allowed store]": 1, "[take trial shadowed store]": 1, "[take missing error ]": 1,
	}))
}
