// This program calls the node at the URL in its argument, with the client that oapi-codegen has written to ./rlstore.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"example.com/generated/rlstore"
)

func main() {
	ctx := context.Background()
	c, err := rlstore.NewClientWithResponses(os.Args[1])
	must(err)

	var warnAt rlstore.LimitDocument_WarnAt
	must(warnAt.FromLimitDocumentWarnAt1([]string{"80%", "100%"}))
	limits := []rlstore.LimitDocument{{Rate: new(5), Per: new("24h"), WarnAt: &warnAt}}
	put, err := c.PolicyPutWithResponse(ctx, "shop/api", nil, rlstore.PolicyDocument{Limits: limits})
	must(err)
	if put.JSON201 == nil {
		log.Fatalf("%s: %s", put.Status(), put.Body)
	}

	take, err := c.TakeWithResponse(ctx, nil, rlstore.TakeRequest{Policy: new("shop/api"), Key: "alice"})
	must(err)
	fmt.Println(*put.JSON201.Limits[0].WarnAt, take.JSON200.Allowed, take.JSON200.Remaining)
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
