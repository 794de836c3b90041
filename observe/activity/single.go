package activity

import "github.com/rlstore/rlstore/api"

// Decided records one take or permit that an edge has decided without a batch. The name of the
// policy includes the suffix for anonymous callers.
func (r *Recorder) Decided(policy, source string, isAllowed, isShadowed bool) {
	result := resultAllowed
	switch {
	case !isAllowed:
		result = resultDenied
	case isShadowed:
		result = resultShadowed
	case source == api.SourceOff:
		result = resultOff
	}
	r.decisions.WithLabelValues(policy, source, resultNames[result]).Inc()
}

// FailedWith records one operation that returned an error.
func (r *Recorder) FailedWith(code api.Code) { r.failed.WithLabelValues(string(code)).Inc() }
