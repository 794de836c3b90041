package ledger

import "github.com/rlstore/rlstore/fsm/calendar"

// Block is a time during which a key is denied; see block_for.
type Block struct {
	// Remembered is how many nanoseconds the ledger still keeps it. That includes [EscalationWindow] if Number isn't 0.
	Remembered uint64
	MS         int64 // its length
	Number     int   // in the escalation, or 0 if there was only one duration
	Shadow     bool  // it began in shadow mode
}

// EscalationWindow is how long a block counts for escalation after its end, in nanoseconds.
const EscalationWindow = calendar.Day

// Remaining returns the nanoseconds until the block ends.
func (b Block) Remaining() uint64 {
	if b.Number == 0 {
		return b.Remembered
	}
	return b.Remembered - min(b.Remembered, EscalationWindow)
}

// Block returns a key's last block at a cluster time, or the zero value if none is remembered.
func (l *Ledger) Block(k Key, now uint64) Block {
	r := l.find(&l.latest, &k, kindBlock, anyRecord)
	if r.label == nil || uint64(r.values[0]) <= now {
		return Block{}
	}
	return Block{uint64(r.values[0]) - now, r.values[1], int(r.values[2]), r.values[3] != 0}
}

// HasBlock reports whether a key has a record for a block, so that another needs no more room.
func (l *Ledger) HasBlock(k Key) bool {
	return l.find(&l.latest, &k, kindBlock, anyRecord).label != nil
}

// SetBlock replaces a key's block.
func (l *Ledger) SetBlock(k Key, now uint64, b Block) {
	l.Unblock(k)
	v := values{int64(now + b.Remembered), b.MS, int64(b.Number)}
	if b.Shadow {
		v[3] = 1
	}
	l.insert(&l.latest, &k, label{kind: kindBlock, Account: k.Account}, v)
}

// Unblock ends a key's block and its escalation.
func (l *Ledger) Unblock(k Key) { l.remove(l.find(&l.latest, &k, kindBlock, anyRecord)) }
