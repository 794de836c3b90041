package fsm

// UnconfirmedLeases returns how many leases have tokens that count as usage only once their holders report them.
func (m *Machine) UnconfirmedLeases() (n int) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, h := range m.holds.All() {
		if h.usage != nil && h.usage.unconfirmed {
			n++
		}
	}
	return n
}
