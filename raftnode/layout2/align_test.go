package layout2

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/snapshot"
)

func stateOf(t *testing.T, m *fsm.Machine) string {
	var file bytes.Buffer
	c := m.Capture()
	defer c.Release()
	_, err := c.WriteTo(&file)
	testutil.Must(t, err)
	return file.String()
}

func TestReplicasFromDifferentSnapshotsGetOneStateEvenIfTheFirstLeaderFails(t *testing.T) {
	r := readRecordings(t)[0]
	replicas := []*fsm.Machine{r.checkReplay(t, false), r.checkReplay(t, true)}
	apply := func(m *fsm.Machine, entry []byte) {
		_, err := m.Apply(m.Stats().Index+1, entry)
		testutil.Must(t, err)
	}
	var batch wire.Batch
	for i := range 2000 { // enough for several chunks
		batch.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: fmt.Sprintf("%0500d", i), RequestID: fmt.Sprint("big", i)})
	}
	limits := wire.LimitSet{Policy: "big", Limits: []wire.Limit{{Name: "a", Rate: 1, PerNS: 1e15, Burst: 5}}}
	for i, m := range replicas { // their buckets and clocks differ
		var w fsm.EntryWriter
		limits.Revision = uint64(i)
		w.Add(&batch, []*policy.Set{policy.NewSet(limits)})
		apply(m, w.Seal(0))
		apply(m, fsm.EncodeClock(0, int64(i+1)*1e18))
	}
	before := replicas[1].Stats()

	errLost := errors.New("lost the leadership")
	lead := func(leader, failAfter int) (committed int, err error) {
		votes := raft.NewInmemStore()
		testutil.Must(t, votes.SetUint64(keyUnaligned, 1))
		capture := func() snapshot.Capture { return replicas[leader].Capture() }
		err = Align(votes, capture, func(entry []byte) error {
			if committed == failAfter {
				return errLost
			}
			committed++
			apply(replicas[0], entry)
			apply(replicas[1], entry)
			return nil
		}, discard)
		return committed, err
	}
	_, err := lead(0, 5)
	testutil.ErrorIs(t, "the first leader's error", err, errLost)
	testutil.Equal(t, "they agree before", stateOf(t, replicas[0]) == stateOf(t, replicas[1]), false)

	committed, err := lead(1, -1)
	testutil.Must(t, err)
	testutil.Between(t, "the entries", committed, 7, 12)
	testutil.Equal(t, "they agree", stateOf(t, replicas[0]) == stateOf(t, replicas[1]), true)
	count := func(s fsm.Stats) string {
		return fmt.Sprint(s.Timestamp, s.Buckets, s.RequestIDs, s.Sessions, s.Holds, s.SettledHolds)
	}
	testutil.Equal(t, "what they hold", count(replicas[0].Stats()), count(before))

	committed, err = lead(0, -1)
	testutil.Must(t, err)
	testutil.Equal(t, "the entries of a later leader", committed, 0)
}
