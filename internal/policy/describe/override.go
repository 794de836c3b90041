package describe

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// Override describes what an override does in one line, followed by all that lies beneath it.
func Override(o *api.Override) string {
	text := Effect(o)
	for then := o.Then; then != nil; then = then.Then {
		text += "; then " + Layer(then)
	}
	return text
}

// Effect is like [Override], but leaves out what lies beneath.
func Effect(o *api.Override) string {
	text := cmp.Or(o.Action, Limits(o.Limits), "plan "+o.Plan)
	if o.StartsOn != 0 {
		text += fmt.Sprintf(", starts on day %d", o.StartsOn)
	}
	return text
}

// Layer is like [Effect], but also says when a temporary override ends.
func Layer(o *api.Override) string {
	if o.ExpiresInMS > 0 {
		return fmt.Sprintf("%s (ends in %s)", Effect(o), DurationMS(o.ExpiresInMS))
	}
	return Effect(o)
}

// LiftCommand returns the command that lifts a ban. policy may name the anonymous part of a policy.
func LiftCommand(policy string, ban *api.Override) string {
	policy, _ = api.CutAnonymous(policy)
	switch command := "rlstore policy override rm " + policy; {
	case ban.Network != "":
		return command + " --network " + ban.Network + " --action ban"
	case strings.HasPrefix(ban.Key, "-"):
		return command + " --action ban -- " + safetext.ShellWord(ban.Key)
	default:
		return command + " " + safetext.ShellWord(ban.Key) + " --action ban"
	}
}
