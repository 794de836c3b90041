package policy

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// IsBilled reports whether one of the limits records usage or has credits.
func IsBilled(limits ...api.Limit) bool {
	return slices.ContainsFunc(limits, func(l api.Limit) bool { return l.Keep > 0 || l.Credits })
}
