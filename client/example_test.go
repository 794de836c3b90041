package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
)

// exampleStore returns an in-memory store whose policy "api" has a burst of 3.
func exampleStore() *rltest.Store {
	store, err := rltest.Open("{name: api, limits: [{rate: 50, per: 1s, burst: 3}]}")
	if err != nil {
		log.Fatal(err)
	}
	return store
}

func ExampleClient_Take() {
	store := exampleStore()
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)

	for range 4 {
		d, err := c.Take(context.Background(), "api", "user:42", 1)
		switch {
		case errors.Is(err, client.ErrUnavailable):
			fmt.Println("no node could decide; nothing was charged")
		case err != nil:
			log.Fatal(err)
		case d.Allowed:
			fmt.Printf("allowed, %d of %d left\n", d.Remaining, d.Limit)
		default:
			fmt.Printf("denied, try again in %v\n", d.RetryAfter)
		}
	}
	// Output:
	// allowed, 2 of 3 left
	// allowed, 1 of 3 left
	// allowed, 0 of 3 left
	// denied, try again in 20ms
}

func ExampleClient_TakeBatch() {
	store := exampleStore()
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)

	results, err := c.TakeBatch(context.Background(), []client.Request{
		{Policy: "api", Key: "user:42"},
		{Policy: "api", Key: "user:43", Cost: 3},
		{Policy: "nope", Key: "user:44"},
	})
	if err != nil {
		log.Fatal(err) // nothing was charged to anyone
	}
	for _, r := range results {
		if errors.Is(r.Err, client.ErrUnknownPolicy) {
			fmt.Println("no such policy")
			continue
		}
		fmt.Println(r.Key, r.Allowed, r.Remaining)
	}
	// Output:
	// user:42 true 2
	// user:43 true 0
	// no such policy
}

func ExampleClient_Refund() {
	store := exampleStore()
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)
	ctx := context.Background()

	d, err := c.Take(ctx, "api", "user:42", 2)
	if err != nil {
		log.Fatal(err)
	}
	// The work was not needed after all. A second refund has no effect.
	for range 2 {
		if err := c.Refund(ctx, d); err != nil {
			log.Fatal(err)
		}
	}
	s, err := c.Peek(ctx, "api", "user:42")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(s.Remaining)
	// Output: 3
}

func ExampleClient_PutPolicy() {
	store := exampleStore()
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)

	p, err := c.PutPolicy(context.Background(), api.Policy{
		Name:   "search",
		Limits: []api.Limit{{Name: "burst", Rate: 100, Per: api.Duration(time.Second), Burst: 200}},
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(p.Name, p.Limits[0].Burst)
	// Output: search 200
}
