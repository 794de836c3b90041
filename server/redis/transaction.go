package redis

import "errors"

// Transactions can't work, because their keys may be on different shards. But an error for MULTI would not stop the
// commands that a client has already sent after it. So MULTI succeeds, and every command up to EXEC is
// rejected. Clients know this sequence from Redis, which aborts a transaction if it can't queue a command.

var errTransaction = rejection{
	reason: reasonTransaction,
	error:  errors.New("ERR rlstore has no transactions, so this command did not run; send it without MULTI"),
}

// transaction is the state between MULTI and EXEC or DISCARD.
type transaction struct{ open, aborted bool }

// refuses reports whether a command must not run, and aborts the transaction if so.
func (t *transaction) refuses(name string) bool {
	if !t.open || name == "EXEC" || name == "DISCARD" || name == "QUIT" {
		return false
	}
	t.aborted = true
	return true
}

func (c *conn) multi([]string) any {
	c.transaction.open = true
	return replyOK
}

func (c *conn) exec([]string) any {
	t := c.transaction
	c.transaction = transaction{}
	switch {
	case !t.open:
		return errors.New("ERR EXEC without MULTI")
	case t.aborted:
		return errors.New("EXECABORT Transaction discarded, because rlstore has no transactions; nothing was applied")
	}
	return array{}
}

func (c *conn) discard([]string) any {
	if !c.transaction.open {
		return errors.New("ERR DISCARD without MULTI")
	}
	c.transaction = transaction{}
	return replyOK
}
