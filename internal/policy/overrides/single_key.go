package overrides

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// CheckSingleKey returns a problem if an operation would store something under an override's pattern, where it would
// reach none of the matching keys. Don't call it for operations that void or remove what is stored.
func CheckSingleKey(kind wire.Kind, key string) *api.Problem {
	prefix, isPattern := api.CutPattern(key)
	if !isPattern {
		return nil
	}
	const cause = "%.140q is a pattern, but this operation applies to a single key, so it would reach no one; "
	tag := api.Tag(prefix)
	isTag := prefix == "{"+tag+"}"
	switch {
	case isTag && kind == wire.AddCredits:
		return api.NewProblem(api.InvalidRequest, cause+"use the key %s (--tag %s)", key, prefix, tag)
	case isTag:
		return api.NewProblem(api.InvalidRequest, cause+"use the key %s", key, prefix)
	case kind == wire.AddCredits:
		return api.NewProblem(api.InvalidRequest, cause+"name one key", key)
	}
	return nil // imports and pauses get their keys from traffic, where a key may end in *
}
