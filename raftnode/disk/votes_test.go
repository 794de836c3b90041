package disk

import (
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestARollbackDropsTheCommitIndexButNotTheTerm(t *testing.T) {
	path := filepath.Join(t.TempDir(), "votes.db")
	testutil.Must(t, createVotes(path))
	reopen := func(v *voteStore) *voteStore {
		if v != nil {
			testutil.Must(t, v.Close())
		}
		v, err := openVotes(path)
		testutil.Must(t, err)
		return v
	}
	v := reopen(nil)
	testutil.Must(t, v.SetUint64(KeyTerm, 3))
	testutil.Must(t, v.SetUint64(KeyCommitted, 7))
	v = reopen(v)
	committed, _ := v.GetUint64(KeyCommitted)
	testutil.Equal(t, "the commit index after a restart", committed, 7)

	b, err := json.Marshal(v.values) // as version 0.4.0 writes it
	testutil.Must(t, err)
	testutil.Must(t, v.db.Set(votesKey, append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(b, castagnoli)), b...)))
	v = reopen(v)
	defer v.Close()
	committed, _ = v.GetUint64(KeyCommitted)
	term, _ := v.GetUint64(KeyTerm)
	testutil.Equal(t, "the commit index and the term after a rollback", [2]uint64{committed, term}, [2]uint64{0, 3})
}
