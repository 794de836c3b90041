package rltest_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/observe/webhook/webhooktest"
)

func TestWarningsAreListedAndDelivered(t *testing.T) {
	store := rltest.New(t, "{name: api, limits: [{name: day, rate: 10, per: 24h, warn_at: 80%}]}")
	_, err := store.Client().Take(t.Context(), "api", "acme", 8)
	testutil.Must(t, err)

	receiver := webhooktest.New(t)
	deliver := func(down bool) error {
		receiver.Down.Store(down)
		return store.DeliverWebhooks(receiver, "/hooks", webhooktest.Secret)
	}
	testutil.Contains(t, "the error", fmt.Sprint(deliver(true)), "status 503")
	testutil.Must(t, deliver(false))
	testutil.Equal(t, "accepted", receiver.Accepted(), 1)
	testutil.Must(t, deliver(true)) // nothing is left
	want := []api.Warning{{Policy: "api", Key: "acme", LimitName: "day", Threshold: "80%", Used: 8, Limit: 10}}
	if got := store.Warnings(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
