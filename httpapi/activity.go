package httpapi

import (
	"cmp"
	"net/http"

	"github.com/rlstore/rlstore/api"
)

const defaultDenials = 100

func (s *service) traffic(w http.ResponseWriter, r *http.Request) error {
	policy, err := policyParameter(r)
	if err != nil {
		return err
	}
	return respondOK(w, s.Traffic(r.Context(), policy, callerOf(r.Context()).effective.Namespaces))
}

func (s *service) denials(w http.ResponseWriter, r *http.Request) error {
	var q api.DenialQuery
	var errs [5]error
	q.Key, errs[0] = parameter(r, "key")
	q.Policy, errs[1] = policyParameter(r)
	q.Since, errs[2] = s.timeParameter(r, "since")
	q.Until, errs[3] = s.timeParameter(r, "until")
	q.Limit, errs[4] = countParameter(r, "limit", defaultDenials, api.MaxDenials)
	if err := cmp.Or(errs[:]...); err != nil {
		return err
	}
	return respondOK(w, s.Denials(r.Context(), q, callerOf(r.Context()).effective.Namespaces))
}
