// Command gocaller is the Go client's caller in the distance measurement. It is a program of its own, so that it can
// also be built with the client of the last release.
//
//	gocaller URL POLICY
package main

import (
	"context"
	"log"
	"os"

	"github.com/rlstore/rlstore/bench/compare/openloop"
	"github.com/rlstore/rlstore/client"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: gocaller URL POLICY")
	}
	url, policy := os.Args[1], os.Args[2]
	c, err := client.New([]string{url})
	if err != nil {
		log.Fatal(err)
	}
	err = openloop.Run(os.Stdin, os.Stdout, func(ctx context.Context, key string) (bool, error) {
		d, err := c.Take(ctx, policy, key, 1)
		return d.Allowed && d.Source == "store", err
	})
	c.Close()
	if err != nil {
		log.Fatal(err)
	}
}
