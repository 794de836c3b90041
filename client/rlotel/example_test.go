package rlotel_test

import (
	"log"

	"go.opentelemetry.io/otel"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlotel"
)

func ExampleMetrics() {
	endpoints := []string{"http://127.0.0.1:8101"}
	observer, err := rlotel.Metrics(otel.GetMeterProvider())
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(endpoints, client.WithObserver(observer))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
}

func Example() {
	endpoints := []string{"http://127.0.0.1:8101"}
	c, err := client.New(endpoints, client.WithTracer(rlotel.New(otel.GetTracerProvider())))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
}
