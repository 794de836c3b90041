package catalogfsm

import (
	"errors"

	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

func checkSecret(secret []byte, format uint8) error {
	size := 0
	if formats.SealedReceipts.In(format) {
		size = len(wire.Secret{})
	}
	if len(secret) != size {
		return errors.New("a catalog has a secret of 16 bytes from format 5 on, and none before")
	}
	return nil
}

// Secret returns the key with which the shards seal receipts. A cluster has one from format 5 on. Never show it to a
// caller, and never log it.
func (v *View) Secret() (_ wire.Secret, found bool) {
	if v.secret == nil {
		return wire.Secret{}, false
	}
	return wire.Secret(v.secret), true
}

// setFormat raises the format. The cluster keeps its first secret for good, and a split that may have forked stays
// committed.
func (v *View) setFormat(format uint8, secret []byte) {
	v.splitCommitted = v.SplitCommitted() && formats.Cancels.In(max(v.Format, format))
	for _, p := range v.Policies() {
		v.setPolicy(v.resolve(p.Doc, p.upgraded(&p.Doc, v.Format, format), p.history))
	}
	v.Format = max(v.Format, format)
	if v.secret == nil {
		v.secret = secret
	}
}
