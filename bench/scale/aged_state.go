package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	limits "github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/snapshot"
)

const (
	usualCustomers = 10_000
	usualAddresses = 500_000
	agedDays       = 90 // a customer has a row of usage for each
	agedPolicies   = 50 // the first is for the customers, and the others share the addresses

	day = 24 * time.Hour
)

func customerKey(i int) string    { return fmt.Sprintf("customer-%06d", i) }
func agedPolicyName(i int) string { return fmt.Sprint("p", i) }

func addressKey(i int) string {
	return netip.AddrFrom4([4]byte{10 + byte(i>>24), byte(i >> 16), byte(i >> 8), byte(i)}).String()
}

// makeBackup returns the backup that an empty cluster would have if it had served for agedDays. Nodes would need that
// long to get there, so a state machine in this process applies the takes.
func (a aged) makeBackup(ctx context.Context, c *client.Client) ([]byte, error) {
	catalog, err := a.makeCatalog(ctx, c)
	if err != nil {
		return nil, err
	}
	setOf := func(i int) *limits.Set { return catalog.View().Policy(agedPolicyName(i)).Set }
	now := time.Now()
	h := newHistory(now.Add(-agedDays * day))
	for range agedDays {
		h.timestamp += uint64(day)
		h.take(setOf(0), customerKey, 0, a.customers)
	}
	const shares = agedPolicies - 1
	for i := range shares {
		h.take(setOf(1+i), addressKey, a.addresses*i/shares, a.addresses*(i+1)/shares)
	}
	var file bytes.Buffer
	w := snapshot.NewBackupWriter(&file, now.UnixNano())
	err = cmp.Or(h.err, w.Add(1, h.machine.Capture().ForBackup()), w.Add(0, catalog.Capture()), w.Close())
	return file.Bytes(), err
}

// makeCatalog creates the policies in the cluster, and returns a copy of its catalog.
func (a aged) makeCatalog(ctx context.Context, c *client.Client) (*catalogfsm.Machine, error) {
	daily := api.Limit{Algorithm: api.AlgorithmFixedWindow, Rate: 1000, Per: api.Duration(day), Keep: agedDays}
	for i := range agedPolicies {
		p := api.Policy{Name: agedPolicyName(i), Limits: policy.Limits}
		if i == 0 {
			p.Limits = []api.Limit{daily}
		}
		if _, err := c.PutPolicy(ctx, p); err != nil {
			return nil, err
		}
	}
	var file bytes.Buffer
	if err := c.SaveSnapshot(ctx, &file); err != nil {
		return nil, err
	}
	catalog := catalogfsm.New()
	_, err := snapshot.ReadBackup(&file, func(group uint32, state io.Reader) error {
		if group != 0 {
			return nil
		}
		return catalog.LoadSnapshot(state)
	})
	return catalog, err
}

// history applies entries to a shard that owns all slots.
type history struct {
	machine          *fsm.Machine
	index, timestamp uint64
	err              error // the first one
}

func newHistory(start time.Time) *history {
	h := &history{machine: fsm.New(1, fsm.Options{})}
	h.apply(fsm.EncodeSlots(0, 1, []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: 1}}))
	h.apply(fsm.EncodeClock(0, start.UnixNano()))
	return h
}

func (h *history) apply(entry []byte) {
	header.SetFormat(entry, header.Newest)
	h.index++
	_, err := h.machine.Apply(h.index, entry)
	h.err = cmp.Or(h.err, err)
}

// take takes tokens from the keys with the numbers from first to before end.
func (h *history) take(set *limits.Set, keyOf func(int) string, first, end int) {
	for ; first < end; first += batch {
		var b wire.Batch
		for i := first; i < min(first+batch, end); i++ {
			b.Add(wire.Op{Kind: wire.Take, Key: keyOf(i), Cost: int64(1 + i%500), WantsReceipt: true})
		}
		var w fsm.EntryWriter
		w.Add(&b, []*limits.Set{set})
		h.apply(w.Seal(h.timestamp))
	}
}
