package main

import (
	"errors"
	"log"
	"net/http"
	"sync"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlcost"
)

var warnOfMissingPolicy sync.Once

// countAttempt charges a take that is never refunded. The customer's plan can't limit requests that the provider
// rejects, because they are free, but they still use up the provider's limit for the account that all customers share.
func (c *config) countAttempt(store *client.Client, r *http.Request) error {
	if c.Attempts == "" {
		return nil
	}
	customer, ok := c.customerOf(r)
	if !ok {
		return errAPIKey
	}
	d, err := store.Take(r.Context(), c.Attempts, customer.Name, 1)
	if errors.Is(err, client.ErrUnknownPolicy) { // a deployment may get a new gateway.yaml before the policy
		warnOfMissingPolicy.Do(func() { log.Printf("attempts are unlimited until you create their policy: %v", err) })
		return nil
	}
	if err != nil || d.Allowed {
		return err
	}
	limit := client.LimitState{
		Name: d.LimitName, Limit: d.Limit, Remaining: d.Remaining, RetryAfter: d.RetryAfter, ResetAfter: d.ResetAfter,
	}
	return &rlcost.Denied{
		LimitState: limit,
		Limits:     []client.LimitState{limit},
		Budget:     client.Budget{Policy: c.Attempts, Key: customer.Name},
	}
}
