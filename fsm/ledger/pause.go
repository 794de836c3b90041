package ledger

// PausedFor returns how many nanoseconds a key's pause lasts after a cluster time, or 0.
func (l *Ledger) PausedFor(k Key, now uint64) uint64 {
	r := l.find(&l.latest, &k, kindPause, anyRecord)
	return uint64(r.values[0]) - min(uint64(r.values[0]), now)
}

// HasPauses reports whether any key may be paused.
func (l *Ledger) HasPauses() bool { return l.labels.pauses > 0 }

// SetPause replaces a key's pause by one that ends at a cluster time.
func (l *Ledger) SetPause(k Key, until uint64) {
	l.EndPause(k)
	l.insert(&l.latest, &k, label{kind: kindPause, Account: k.Account}, values{int64(until)})
}

// EndPause ends a key's pause, if it has one.
func (l *Ledger) EndPause(k Key) { l.remove(l.find(&l.latest, &k, kindPause, anyRecord)) }
