// Command take takes a token. It is the README's example.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/rlstore/rlstore/client"
)

func main() {
	c, err := client.New([]string{"http://127.0.0.1:8101", "http://127.0.0.1:8102", "http://127.0.0.1:8103"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	d, err := c.Take(context.Background(), "demo", "user:42", 1)
	if err != nil {
		log.Fatal(err) // the cluster could not decide
	}
	if d.Allowed {
		fmt.Println("allowed,", d.Remaining, "left")
	} else {
		fmt.Println("denied, try again in", d.RetryAfter)
	}
}
