package fsm

import "github.com/rlstore/rlstore/api"

// emit publishes a warning of a key with these limits. The event shares no memory with the entry.
func (m *Machine) emit(_ *limitSet, warning api.Event) {
	m.effects.events = append(m.effects.events, warning)
}
