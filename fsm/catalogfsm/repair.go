package catalogfsm

import (
	"github.com/rlstore/rlstore/api"
)

// Repair is the last thing that auto-repair has done. There is one at a time, because all other members must be up.
type Repair struct {
	Member   string `json:"member"` // member id
	Action   string `json:"action"` // [api.RepairReplace] or [api.RepairMove]
	Revision uint64 `json:"revision"`
}

// IsAway reports whether a member's replicas belong on other nodes, because it has been unresponsive for too long.
func (v *View) IsAway(memberID string) bool {
	return v.Repair.Member == memberID && v.Repair.Action == api.RepairMove
}

// SetRepair begins a repair. To replace a member, it also removes it. Without fields, it says that a node that was away is back.
type SetRepair struct {
	Member string `json:"member,omitempty"`
	Action string `json:"action,omitempty"`
}

func (cmd *SetRepair) check() error {
	switch {
	case *cmd == SetRepair{}:
		return nil
	case cmd.Action != api.RepairReplace && cmd.Action != api.RepairMove:
		return api.NewProblem(api.InvalidRequest, "%.40q is not a repair", cmd.Action)
	}
	return (&RemoveMember{ID: cmd.Member}).check()
}

func (cmd *SetRepair) apply(v *View, now uint64) *Result {
	switch {
	case cmd.Member == v.Repair.Member && cmd.Action == v.Repair.Action:
		return &Result{Unchanged: true}
	case cmd.Member == "":
		v.Repair = Repair{}
		return &Result{}
	case v.Settings.AutoRepair == "":
		return rejected(api.Conflict, "auto-repair is off")
	}
	v.Repair = Repair{Member: cmd.Member, Action: cmd.Action, Revision: v.Revision}
	if cmd.Action == api.RepairReplace {
		return (&RemoveMember{ID: cmd.Member}).apply(v, now)
	}
	return &Result{}
}
