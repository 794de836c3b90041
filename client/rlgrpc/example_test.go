package rlgrpc_test

import (
	"context"
	"fmt"
	"log"
	"net/netip"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rlstore/rlstore/client/rlgrpc"
	"github.com/rlstore/rlstore/client/rltest"
)

func Example() {
	store, err := rltest.Open("name: api\nlimits: [{rate: 1, per: 1m}]")
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)

	limit := rlgrpc.New(c, "api", rlgrpc.WithKey(rlgrpc.Hashed(rlgrpc.ByMetadata("x-api-key"))))
	server := grpc.NewServer(grpc.UnaryInterceptor(limit.Unary), grpc.StreamInterceptor(limit.Stream))
	defer server.Stop()

	// The server does this for each call:
	ctx := metadata.NewIncomingContext(context.Background(), metadata.Pairs("x-api-key", "k1"))
	for range 2 {
		_, err := limit.Unary(ctx, nil, &grpc.UnaryServerInfo{FullMethod: "/shop.Cart/Add"},
			func(context.Context, any) (any, error) { return nil, nil })
		fmt.Println(status.Code(err))
	}
	// Output:
	// OK
	// ResourceExhausted
}

func ExampleByIP() {
	store, err := rltest.Open("{name: site, limits: [{rate: 9, per: 1m}]}\n---\n{name: api, limits: [{rate: 1, per: 1m}]}")
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)

	site := rlgrpc.New(c, "site", rlgrpc.WithKey(rlgrpc.ByIP(netip.MustParsePrefix("10.0.0.0/8"))))
	limit := rlgrpc.New(c, "api", rlgrpc.WithKey(rlgrpc.Hashed(rlgrpc.ByMetadata("x-api-key"))))
	server := grpc.NewServer(
		grpc.ChainUnaryInterceptor(site.Unary, limit.Unary), grpc.ChainStreamInterceptor(site.Stream, limit.Stream))
	defer server.Stop()
}
