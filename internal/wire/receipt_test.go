package wire

import (
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var someCharge = Charge{
	Source: FromLease, Charged: true, Recorded: true, At: 1_798_372_800e9, Cost: 500, Marks: []Mark{{MeterID("month"), 3}},
}

func TestAReceiptSurvivesAsText(t *testing.T) {
	detailed := someCharge
	detailed.AsOverflow, detailed.WaitNS = true, 7
	detailed.Costs, detailed.Unpaid = NewCosts(map[string]int64{"a": 1}), NewCosts(map[string]int64{"b": 2})
	for _, want := range []Charge{{Source: FromOpen}, someCharge, detailed} {
		receipt, err := ParseReceipt(want.Receipt("p", "k").Text())
		testutil.Must(t, err)
		if got, _ := receipt.Charge(); !reflect.DeepEqual(got, want) || !receipt.IsFor("p", "k") {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	if text := someCharge.Receipt("p", "k").Text(); len(text) > 32 {
		t.Errorf("the usual receipt is %s, which isn't short", text)
	}
}

func TestADamagedReceiptIsNeverAccepted(t *testing.T) {
	text := someCharge.Receipt("p", "k").Text()
	for i := 1; i < len(text); i++ {
		for _, damaged := range []string{text[:i], text[:i] + string(text[i]^1) + text[i+1:]} {
			r, err := ParseReceipt(damaged)
			if err == nil && r.IsFor("p", "k") || err != nil && api.AsProblem(err).Code != api.InvalidRequest {
				t.Errorf("%s: got the error %v", damaged, err)
			}
		}
	}
	if r := someCharge.Receipt("p", "k"); r.IsFor("k", "p") || r.IsFor("p", "") || r.IsFor("q", "k") {
		t.Error("the receipt is good for another key")
	}
}
