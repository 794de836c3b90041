package wire

import (
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Each field is alone in its result, because one extension would hide that AppendResult forgets to look for another.
func TestEachFieldOfAResultSurvivesAlone(t *testing.T) {
	changes := map[string]func(*Result){
		"Status":     func(r *Result) { r.Status = StatusDenied },
		"Duplicate":  func(r *Result) { r.Duplicate = true },
		"Shadowed":   func(r *Result) { r.Shadowed = true },
		"HasUsed":    func(r *Result) { r.Status, r.HasUsed = StatusState, true },
		"RememberMS": func(r *Result) { r.RememberMS = 300 },
		"OwnCommit":  func(r *Result) { r.OwnCommit = true },
		"Commit":     func(r *Result) { r.OwnCommit, r.Commit = true, api.Commit{Shard: 1, Index: 300} },
		"Limits":     func(r *Result) { r.Limits[0].Remaining = 300 },
		"Refunded":   func(r *Result) { r.Status, r.Refunded = StatusRefunded, 300 },
		"WaitUS":     func(r *Result) { r.WaitUS = 300 },
		"Receipt":    func(r *Result) { r.Receipt = "receipt" },
		"Windows":    func(r *Result) { r.Windows = Windows{Now: 300, End: 400, Step: 100, Restore: 1} },
		"Credits":    func(r *Result) { r.Credits = 300 },
		"Held":       func(r *Result) { r.Held = []int64{300} },

		// These need other results or sets, and have their own tests.
		"Overridden": nil, "SetIndex": nil, "BindingIndex": nil, "Hold": nil, "Grant": nil, "Code": nil, "Detail": nil,
	}
	set := AppendReplySet(nil, &LimitSet{Policy: "p", Limits: []Limit{{Name: "l", Rate: 1, PerNS: 1e9, Burst: 1000}}})
	for field := range reflect.TypeFor[Result]().Fields() {
		change, ok := changes[field.Name]
		if !ok {
			t.Errorf("give Result.%s a row in this test", field.Name)
		}
		if change == nil {
			continue
		}
		want := Result{Status: StatusAllowed, Limits: make([]LimitValues, 1)}
		change(&want)
		reply, err := DecodeReply(FinishReply(AppendResult(BeginReply(nil, 1, api.Commit{}), &want), 0, [][]byte{set}))
		testutil.Must(t, err)
		var got Result
		if _, err := reply.Next(&got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("with %s, got %+v (%v), want %+v", field.Name, got, err, want)
		}
	}
}
