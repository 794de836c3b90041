// Package hazards detects edits of policies and overrides that are valid, but would erase a bill, refill a quota or
// limit no one. Nodes refuse such an edit unless it is forced. The CLI uses the same rules to check all of its changes
// before it sends the first. The package performs no I/O.
//
// Only the edit that introduces a hazard is refused, so writing back what is stored always succeeds.
package hazards

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// A Hazard is a reason to refuse an edit.
type Hazard struct {
	Text      string // what would be lost, and how to get the likely intent
	IsInvalid bool   // the edit can't mean what it says, so force doesn't help
	HasSecret bool   // the edit contains a caller's secret, so it must not be printed
}

func hazard(format string, args ...any) Hazard {
	return Hazard{Text: safetext.Line(fmt.Sprintf(format, args...))}
}

// Stored is a policy before an edit. A policy can have millions of overrides, so the rules read them only if they must.
type Stored struct {
	Policy *api.Policy // nil if there is none

	Overrides  iter.Seq[api.Override] // including the bans
	Exemptions iter.Seq[api.Override] // the overrides that allow all takes

	// Covering returns the stacks that match all keys of an id, the narrowest first. For a ban, it returns the ban
	// with that id.
	Covering func(api.OverrideID) []*api.Override
	// Limits returns the limits of an id's keys in the policy or its anonymous part. If it is nil, they are inferred
	// from Covering, which doesn't show what a list from before format 11 omits.
	Limits func(part *api.Policy, id api.OverrideID) []api.Limit
	// IsUsed reports whether a key is known to have spent tokens.
	IsUsed func(key string) bool
	// Grants and Usage list the policy's credits and its current usage. Both are nil if they needn't be checked.
	Grants func(visit func(*api.Grant) error) error
	Usage  func(visit func(*api.Usage) error) error
}

// Empty returns what is stored for a policy that doesn't exist.
func Empty() Stored {
	none := slices.Values([]api.Override(nil))
	return Stored{
		Overrides: none, Exemptions: none,
		Covering: func(api.OverrideID) []*api.Override { return nil },
		IsUsed:   func(string) bool { return false },
	}
}

// own returns the stack or the ban with exactly this id, or nil.
func (s Stored) own(id api.OverrideID) *api.Override {
	if stacks := s.Covering(id); len(stacks) > 0 && stacks[0].ID() == id {
		return stacks[0]
	}
	return nil
}

func (s Stored) limitsOf(part *api.Policy, id api.OverrideID) []api.Limit {
	if s.Limits == nil {
		return overrides.Shape(s.Policy, part, s.Covering(id))
	}
	return s.Limits(part, id)
}

// maxListed bounds the hazards in one message, since a block list can have thousands.
const maxListed = 3

// Refusal returns the problem that refuses an edit with these hazards, or nil.
func Refusal(list []Hazard, force bool) error {
	isValid := func(h Hazard) bool { return !h.IsInvalid }
	if invalid := slices.DeleteFunc(slices.Clone(list), isValid); len(invalid) > 0 {
		return api.NewProblem(api.InvalidPolicy, "%s", summary(invalid))
	}
	if len(list) == 0 || force {
		return nil
	}
	return api.Refuse("%s", summary(list))
}

func summary(list []Hazard) string {
	var texts []string
	for _, h := range list[:min(len(list), maxListed)] {
		texts = append(texts, h.Text)
	}
	text := strings.Join(texts, ". Also, ")
	if more := len(list) - maxListed; more > 0 {
		text += fmt.Sprintf(" (and %d more)", more)
	}
	return text
}
