package fsm

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/snapshot"
)

func TestADamagedSnapshotChangesNothing(t *testing.T) {
	log := newLogMaker(1, 50)
	r := newRig(t)
	for r.index < 99 {
		r.apply(log.entry())
	}
	m := r.m
	file := takeSnapshot(t, m)
	r.apply(log.entry()) // so that the test notices even if the whole snapshot is loaded
	before := takeSnapshot(t, m)
	for i := 0; i < len(file); i += 1 + len(file)/5 {
		bad := bytes.Clone(file)
		bad[i] ^= 0x10
		if err := m.LoadSnapshot(bytes.NewReader(bad)); err == nil {
			t.Fatalf("LoadSnapshot accepted a snapshot with byte %d of %d changed", i, len(file))
		}
		if err := m.LoadSnapshot(bytes.NewReader(file[:i])); err == nil {
			t.Fatalf("LoadSnapshot accepted a snapshot with only %d of %d bytes", i, len(file))
		}
	}
	if err := m.LoadSnapshot(bytes.NewReader(file[:len(file)-1])); err == nil {
		t.Fatal("LoadSnapshot accepted a snapshot without its last byte")
	}
	if !bytes.Equal(before, takeSnapshot(t, m)) {
		t.Fatal("a failed load changed the state")
	}
}

func TestLoadSnapshotRejectsAnotherShardsSnapshot(t *testing.T) {
	file := takeSnapshot(t, newRig(t).m)
	if err := New(testShard+1, Options{}).LoadSnapshot(bytes.NewReader(file)); err == nil {
		t.Fatal("another shard restored the snapshot")
	}
}

// craftSnapshot returns a snapshot with valid checksums, one set and one other record.
func craftSnapshot(t testing.TB, set []byte, typ uint8, payload []byte) io.Reader {
	t.Helper()
	var file bytes.Buffer
	h := snapshot.Header{Kind: snapshot.KindBuckets, Version: 1, Group: testShard, TimeNS: day}
	w := snapshot.NewWriter(&file, h)
	testutil.Must(t, errors.Join(w.Record(recLegacySet, set), w.Record(typ, payload), w.Close()))
	return &file
}

// craftItems returns an empty bucket and a reservation for set 0, by record type.
func craftItems(key string, limits int) map[uint8][]byte {
	const flagCancelOnExpiry, set, age, cost, ttl = 2, 0, 0, 1, 1
	return map[uint8][]byte{
		recBuckets: append(codec.AppendString([]byte{set, age}, key), make([]byte, 2*limits)...),
		recHolds:   append(codec.AppendString(append(make([]byte, 16), flagCancelOnExpiry, set), key), cost, age, ttl),
	}
}

func TestLoadSnapshotRejectsWhatTheTableCannotStore(t *testing.T) {
	for _, tc := range []struct {
		name           string
		keyLen, limits int
		valid          bool
	}{
		{"the largest bucket", api.MaxKey, bucket.MaxLimits, true},
		{"too many limits", 1, bucket.MaxLimits + 1, false},
		{"an empty key", 0, 1, false},
		{"an oversized key", api.MaxKey + 1, 1, false},
	} {
		set := testSet("p", 1, slices.Repeat([]int64{1, day, 5}, tc.limits)...)
		for typ, item := range craftItems(strings.Repeat("k", tc.keyLen), tc.limits) {
			err := New(testShard, Options{}).LoadSnapshot(craftSnapshot(t, set.Encoded, typ, item))
			if (err == nil) != tc.valid {
				t.Errorf("%s, record type %d: got error %v, want valid = %t", tc.name, typ, err, tc.valid)
			}
		}
	}
}

// The policy's name becomes a key when its pool warns.
func TestLoadSnapshotRejectsAPoolWithoutAName(t *testing.T) {
	info := testSet("", 1, 1, day, 5, 1, day, 5).LimitSet
	info.PoolLimits, info.Limits[1].WarnAt = 1, 50
	file := craftSnapshot(t, wire.AppendLimitSet(nil, &info), recHolds, craftItems("k", 2)[recHolds])
	if err := New(testShard, Options{}).LoadSnapshot(file); err == nil {
		t.Error("LoadSnapshot accepted the snapshot")
	}
}

// Package legacy would meet limits that it hasn't decoded.
func TestLoadSnapshotRejectsLimitsThatAreNewerThanTheFile(t *testing.T) {
	var file bytes.Buffer
	w := snapshot.NewWriter(&file, snapshot.Header{Kind: snapshot.KindBuckets, Version: uint16(formats.Usage), Group: testShard})
	w.Record(recSet, testSet("p", 0, 1, day, 5).Encoded)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	err := New(testShard, Options{}).LoadSnapshot(&file)
	if err == nil || !strings.Contains(err.Error(), "has limits in format 4") {
		t.Errorf("got the error %v", err)
	}
}

// FuzzRestore checks that a backup that LoadSnapshot accepts can't stop the replicas that it is sent to.
func FuzzRestore(f *testing.F) {
	for algorithm := range wire.Concurrency + 1 {
		limits := []wire.Limit{
			{Name: "key", Algorithm: algorithm, Rate: 5, PerNS: day, Burst: 5},
			{Name: "pool", Rate: 5, PerNS: day, Burst: 5, WarnAt: 1},
		}
		for typ, item := range craftItems("k", len(limits)) {
			f.Add(wire.AppendLimitSet(nil, &wire.LimitSet{Policy: "p", Limits: limits, PoolLimits: 1}), typ, item)
		}
	}
	f.Fuzz(func(t *testing.T, set []byte, typ uint8, payload []byte) {
		m := New(testShard, Options{})
		if typ < recMeta || typ > recChunk || m.LoadSnapshot(craftSnapshot(t, set, typ, payload)) != nil {
			return
		}
		r := restoreBackup(t, rand.New(rand.NewPCG(1, 2)), m, 1, second, day)[1]
		r.apply(EncodeTick(day))
		r.restart()
	})
}
