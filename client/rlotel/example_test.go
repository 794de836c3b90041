package rlotel_test

import (
	"log"

	"go.opentelemetry.io/otel"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlotel"
)

func Example() {
	endpoints := []string{"http://127.0.0.1:8101"}
	c, err := client.New(endpoints, client.WithTracer(rlotel.New(otel.GetTracerProvider())))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
}
