package raftnode

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/snapshot"
)

// makeBackup returns a snapshot of a cluster with one shard. It has a policy, and a bucket with 7 of 10
// tokens for each key from k0 on.
func makeBackup(t *testing.T, keys int) []byte {
	t.Helper()
	var file bytes.Buffer
	a := snapshot.NewArchiveWriter(&file, time.Now().UnixNano())
	b := fsm.New(1)
	index := uint64(0)
	apply := func(entry []byte) {
		index++
		if _, err := b.Apply(index, entry); err != nil {
			t.Fatal(err)
		}
	}
	apply(fsm.EncodeOwn(1, 1, api.EvenSlotMap(1).Ranges))
	for k := 0; k < keys; {
		var w fsm.EntryWriter
		var takes wire.Batch
		for end := min(keys, k+api.MaxBatch); k < end; k++ {
			takes.Add(wire.Op{Kind: wire.Take, Key: fmt.Sprint("k", k), Cost: 3})
		}
		w.Add(&takes, []*policy.Set{testSet})
		apply(w.Seal(1))
	}
	catalog := catalogfsm.New()
	for i, cmd := range []catalogfsm.Command{
		{Init: &catalogfsm.Init{ClusterID: "old", SlotMap: api.EvenSlotMap(1)}},
		{PutPolicy: &catalogfsm.PutPolicy{Policy: testPolicy("restored")}},
	} {
		entry, err := catalogfsm.Encode(1, cmd)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := catalog.Apply(uint64(i+1), entry); err != nil {
			t.Fatal(err)
		}
	}
	if err := a.Add(1, b.Capture()); err != nil {
		t.Fatal(err)
	}
	if err := a.Add(catalogID, catalog.Capture()); err != nil {
		t.Fatal(err)
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func testPolicy(name string) api.Policy {
	return api.Policy{
		Name: name, Mode: "strict", OnUnavailable: "closed", Enforcement: "enforce",
		Limits: []api.Limit{{Name: "l", Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Hour), Burst: 10}},
	}
}

func (c *testCluster) restore(ctx context.Context, i int, file []byte, replace bool) error {
	_, err := c.nodes[i].RestoreSnapshot(ctx, bytes.NewReader(file), nil, catalogfsm.FinishRestore{Replace: replace})
	return err
}

// checkTokens fails unless node i has a bucket with this many tokens for each key from k0 on.
func (c *testCluster) checkTokens(i, keys int, tokens int64) {
	c.t.Helper()
	for k := range keys {
		key := fmt.Sprint("k", k)
		shard := c.nodes[i].Catalog().Route(api.Slot(key))
		if got := tokensLeft(c.t, c.nodes[i].groups().shard(shard).buckets, key); got != tokens {
			c.t.Fatalf("node %d: %s has %d tokens left, want %d", i+1, key, got, tokens)
		}
	}
}

func TestABrokenUploadIsAnInvalidRequest(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1).nodes[0]
	_, err := n.RestoreSnapshot(t.Context(), iotest.ErrReader(io.ErrUnexpectedEOF), nil, catalogfsm.FinishRestore{})
	if err == nil || api.AsProblem(err).Code != api.InvalidRequest {
		t.Errorf("got %v, want invalid-request", err)
	}
}

// This test and the next keep the processors busy, so they don't run in parallel with others.
func TestARestoreReplacesEverythingOrNothing(t *testing.T) {
	const keys = 40_000 // several parts for each shard
	file := makeBackup(t, keys)
	c := startCluster(t, 3)
	old := testPolicy("old")
	mustSucceed(t, func() error {
		_, err := c.nodes[0].ChangeCatalog(requestContext(t), catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: old}}, false)
		return err
	})
	c.mustTake(1)
	checkUnchanged := func(after string, err error) {
		t.Helper()
		if p := api.AsProblem(err); err == nil || p.Outcome != api.NotApplied {
			t.Errorf("%s: %v, want an error that says that nothing was changed", after, err)
		}
		view := c.nodes[0].Catalog()
		if len(view.Policies) != 1 || view.Policies["old"] == nil {
			t.Errorf("%s: got the policies %v, want only the old one", after, view.List())
		}
		c.checkTokens(0, 10, 10)
	}
	revision := c.nodes[0].Catalog().Revision
	flipped := bytes.Clone(file)
	flipped[len(file)/2] ^= 1
	for name, bad := range map[string][]byte{
		"a damaged file": flipped, "a file that is cut off": file[:len(file)-1],
		"another kind of file": []byte("PK\x03\x04"), "no data": nil,
	} {
		checkUnchanged(name, c.restore(requestContext(t), 0, bad, true))
	}
	checkUnchanged("without force", c.restore(requestContext(t), 0, file, false))
	if got := c.nodes[0].Catalog().Revision; got != revision {
		t.Errorf("rejected files have changed the catalog's revision from %d to %d", revision, got)
	}

	// awaitFirstPart returns when node 0 has loaded a part.
	awaitFirstPart := func() {
		testutil.Eventually(t, "a part is loaded", func() bool { return c.nodes[0].groups().shard(1).buckets.Stats().RestoreParts > 0 })
	}
	ctx, cancel := context.WithCancel(requestContext(t))
	var wg sync.WaitGroup
	wg.Go(func() { awaitFirstPart(); cancel() })
	checkUnchanged("a caller who left", c.restore(ctx, 0, file, true))
	wg.Wait()

	// The next restore succeeds although a leader dies.
	before := c.nodes[0].groups().shard(1).buckets.Stats().Restoring
	wg.Go(func() {
		testutil.Eventually(t, "the second restore has begun", func() bool {
			return c.nodes[0].groups().shard(1).buckets.Stats().Restoring > before
		})
		awaitFirstPart()
		for shard := uint32(1); shard <= 2; shard++ {
			if at, _ := c.leader(shard); at != 0 {
				c.close(at)
				return
			}
		}
		c.close(1)
	})
	if err := c.restore(requestContext(t), 0, file, true); err != nil {
		t.Fatal(err)
	}
	wg.Wait()
	view := c.nodes[0].Catalog()
	if p := view.Policies["restored"]; len(view.Policies) != 1 || p == nil || p.Doc.Revision <= revision {
		t.Errorf("got the policies %v, want only the restored one, with a new revision", view.List())
	}
	c.checkTokens(0, keys, 7)
	if s := c.nodes[0].groups().shard(1).buckets.Stats(); s.Restoring != 0 || s.RestoreParts != 0 {
		t.Errorf("%d parts are left, want none", s.RestoreParts)
	}
}

// TestASaveUnderLoadRestoresIntoAnotherCluster saves while a caller takes from one key after the other.
func TestASaveUnderLoadRestoresIntoAnotherCluster(t *testing.T) {
	c := startCluster(t, 3)
	var charged atomic.Int64 // number of keys
	var stop atomic.Bool
	var caller sync.WaitGroup
	defer caller.Wait()
	defer stop.Store(true)
	caller.Go(func() {
		for !stop.Load() {
			mustSucceed(t, func() error { return c.takeFrom(fmt.Sprint("k", charged.Load())) })
			charged.Add(1)
		}
	})
	testutil.Eventually(t, "the caller takes", func() bool { return charged.Load() >= 100 })
	before := int(charged.Load())
	var file bytes.Buffer
	mustSucceed(t, func() error { file.Reset(); return c.nodes[0].SaveSnapshot(t.Context(), &file) })
	testutil.Eventually(t, "the caller continues", func() bool { return charged.Load() >= int64(before)+100 })

	other := newCluster(t)
	other.shards = 5
	other.start(1, joinAll)
	if err := other.restore(requestContext(t), 0, file.Bytes(), false); err != nil {
		t.Fatal(err)
	}
	other.checkTokens(0, before, 9)
}

// takeFrom takes a token of testSet from a key.
func (c *testCluster) takeFrom(key string) error {
	shard := c.nodes[0].Catalog().Route(api.Slot(key))
	_, n := c.leader(shard)
	p := &proposal{result: make(chan proposalResult, 1)}
	p.batch.Add(wire.Op{Kind: wire.Take, Policy: p.batch.Ref("p"), Cost: 1, Key: key, RequestID: key})
	n.Shards.Submit(shard, p)
	return (<-p.result).err
}

func TestARetriedStepRemembersAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	unknown := api.NewProblem(api.OutcomeUnknown, "no reply")
	temporary := api.NewProblem(api.NoLeader, "no leader")
	permanent := api.NewProblem(api.Conflict, "refused")
	for _, tt := range []struct{ first, second, want error }{
		{temporary, nil, nil},
		{temporary, permanent, permanent},
		{permanent, nil, permanent},
		{unknown, nil, nil},
		{unknown, permanent, unknown},
	} {
		next := tt.first
		got := retryStep(t.Context(), func() (err error) { err, next = next, tt.second; return err })
		if got != tt.want {
			t.Errorf("%v, then %v: got %v, want %v", tt.first, tt.second, got, tt.want)
		}
	}
}
