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
	switch o.Kind {
	case api.KindTrial:
		text = "trial of " + text
	case api.KindContract, api.KindBoost:
		text = o.Kind + " of " + text
	}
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
	return RemoveCommand(policy, api.OverrideID{Key: ban.Key, Network: ban.Network, Action: api.ActionBan})
}

// RemoveCommand is like [LiftCommand] for any override.
func RemoveCommand(policy string, id api.OverrideID) string {
	policy, _ = api.CutAnonymous(policy)
	command, action := "rlstore policy override rm "+policy, ""
	if id.Action != "" {
		action = " --action " + id.Action
	} else if id.Kind != "" {
		action = " --kind " + id.Kind
	}
	switch {
	case id.Network != "":
		return command + " --network " + id.Network + action
	case strings.HasPrefix(id.Key, "-"):
		return command + action + " -- " + safetext.ShellWord(id.Key)
	}
	return command + " " + safetext.ShellWord(id.Key) + action
}

// Subject names an override or a ban in a message.
func Subject(id api.OverrideID) string {
	if id.Action == api.ActionBan {
		return "ban of " + id.String()
	}
	return "override " + id.String()
}
