package httpapi

import (
	"cmp"
	"net/http"
	"time"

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

// policyParameter returns the policy in the query, or "".
func policyParameter(r *http.Request) (string, error) {
	name, err := parameter(r, "policy")
	if err != nil || name == "" {
		return "", err
	}
	return name, checkPolicy(r, name)
}

// timeParameter returns a time, which the query can also give as a duration before now.
func (s *service) timeParameter(r *http.Request, name string) (time.Time, error) {
	text, err := parameter(r, name)
	if err != nil || text == "" {
		return time.Time{}, err
	}
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return s.Now().Add(-ago), nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return t, api.NewProblem(api.InvalidRequest, "invalid %s %.40q; use a duration such as 24h, or a time such as 2026-12-24T14:00:00Z", name, text)
	}
	return t, nil
}
