package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnotherClientCanSettleAReservation(t *testing.T) {
	store := rltest.New(t, apiPolicy)
	original, err := store.Client().Reserve(t.Context(), "api", "k", 100)
	testutil.Must(t, err)
	r, err := store.Client().Reservation(original.ID)
	testutil.Must(t, err)
	if s, err := r.Commit(t.Context(), 30); err != nil || s.Committed != 30 || s.Refunded != 70 {
		t.Errorf("got %+v, %v; want 30 committed and 70 refunded", s, err)
	}
	if _, err := original.Cancel(t.Context()); !errors.Is(err, client.ErrAlreadySettled) {
		t.Errorf("cancel after commit: got %v, want ErrAlreadySettled", err)
	}
}

// Otherwise a refund followed by Cancel would return the tokens twice.
func TestRefundRefusesAReservation(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	r, err := c.Reserve(t.Context(), "api", "k", 100)
	testutil.Must(t, err)
	if err := c.Refund(t.Context(), r.Decision); !errors.Is(err, client.ErrInvalidRequest) {
		t.Errorf("got %v, want ErrInvalidRequest", err)
	}
	testutil.Equal(t, "tokens left", remaining(t, c, "api", "k"), 900)
}

func TestAnExpiredReservationIsRefundedOnlyWithCancelOnExpiry(t *testing.T) {
	store := rltest.New(t, "{name: daily, limits: [{rate: 10, per: 24h}]}")
	c := store.Client()
	_, err := c.Reserve(t.Context(), "daily", "k", 1, client.TTL(time.Second))
	testutil.Must(t, err)
	_, err = c.Reserve(t.Context(), "daily", "k", 5, client.TTL(time.Second), client.CancelOnExpiry())
	testutil.Must(t, err)
	store.Advance(time.Minute)
	testutil.Equal(t, "tokens left", remaining(t, c, "daily", "k"), 9)
}
