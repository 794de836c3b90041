package wire

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
)

func TestHoldIDsCarryTheirSlotAndRoundTripAsText(t *testing.T) {
	r := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 200 {
		key := strings.Repeat("k", 1+r.IntN(40))
		var random [14]byte
		for i := range random {
			random[i] = byte(r.Uint32())
		}
		id := NewHoldID(key, random)
		if id.Slot() != api.Slot(key) {
			t.Fatalf("the id of a hold on %q has slot %d, the key %d", key, id.Slot(), api.Slot(key))
		}
		for _, form := range []struct {
			text  string
			parse func(string) (HoldID, error)
			other func(string) (HoldID, error)
		}{{id.Reservation(), ParseReservation, ParsePermit}, {id.Permit(), ParsePermit, ParseReservation}} {
			if back, err := form.parse(form.text); err != nil || back != id {
				t.Fatalf("%s came back as %s, %v", form.text, back.Permit(), err)
			}
			if _, err := form.other(form.text); api.AsProblem(err).Code != api.InvalidRequest {
				t.Fatalf("%s was accepted as the other kind of id: %v", form.text, err)
			}
		}
	}
}

func TestMalformedHoldIDsAreRejected(t *testing.T) {
	good := NewHoldID("k", [14]byte{1}).Reservation()
	for _, s := range []string{
		"", "rsv_", good[4:], good[:len(good)-1], good + "0", strings.ToUpper(good), "rsv_" + strings.ToUpper(good[4:]),
		strings.Replace(good, good[30:], "zzzzzz", 1), "rsv_ffff" + good[8:], " " + good,
	} {
		if _, err := ParseReservation(s); !errors.Is(err, &api.Problem{Code: api.InvalidRequest}) {
			t.Errorf("%q: got %v, want an invalid-request problem", s, err)
		}
	}
}
