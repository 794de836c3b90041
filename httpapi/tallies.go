package httpapi

import (
	"cmp"
	"net/http"

	"github.com/rlstore/rlstore/api"
)

func (h *Handler) postTallies(w http.ResponseWriter, r *request) error {
	_, body, err := readTyped(r, false, api.MediaJSON)
	if err != nil {
		return err
	}
	if err := h.addTallies(r, body); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// addTallies records all of a report or nothing, within the caller's share of CPU time.
func (h *Handler) addTallies(r *request, body []byte) error {
	return h.Limiter.RunQueued(r.Context(), r.Caller(), len(body), func() error {
		var report api.TallyReport
		if err := cmp.Or(r.Recheck(), decodeJSON(body, &report)); err != nil {
			return err
		}
		if len(report.Tallies) > api.MaxTallies {
			return api.NewProblem(api.InvalidRequest, "a report can have at most %d tallies; split it", api.MaxTallies)
		}
		for i := range report.Tallies {
			if err := checkTally(r, &report.Tallies[i]); err != nil {
				return err
			}
		}
		h.Activity.AddTallies(r.Caller(), report.Tallies)
		return nil
	})
}

func checkTally(r *request, t *api.Tally) error {
	d := &t.Denial
	switch {
	case t.Source != api.SourceLease && t.Source != api.SourceSoft && t.Source != api.SourceRemembered:
		return api.NewProblem(api.InvalidRequest, "source must be lease, soft or remembered")
	case t.Key == "":
		return r.AdmitPolicy(t.Policy)
	case t.Denied > 0 && (api.CheckKey(d.LimitName) != nil || min(d.Limit, d.Remaining, d.Cost) < 0):
		return api.NewProblem(api.InvalidRequest, "denial needs the limit's name, and its numbers can't be negative")
	}
	return cmp.Or(r.AdmitPolicy(t.Policy), api.CheckKey(t.Key))
}
