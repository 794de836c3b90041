package reads

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnAbandonedDownloadIsFreedAndFailsVisibly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ds downloads
		freed := make(chan struct{})
		page, err := ds.begin(t.Context(), func(w io.Writer) (int64, error) {
			defer close(freed)
			n, err := w.Write(make([]byte, 3*pageBytes))
			return int64(n), err
		})
		testutil.Must(t, err)
		<-freed
		if _, err := ds.page(t.Context(), binary.LittleEndian.Uint64(page[pageBytes:])); err == nil {
			t.Error("the download has ended without an error")
		}
	})
}

func zeros(size int) content { return bytes.NewReader(make([]byte, size)).WriteTo }

func TestDownloadsAreBoundedAndEndWithTheNode(t *testing.T) {
	var ds downloads
	for range maxDownloads {
		_, err := ds.begin(t.Context(), zeros(pageBytes))
		testutil.Must(t, err)
	}
	_, err := ds.begin(t.Context(), zeros(1))
	wantProblem(t, err, api.Overloaded, "too many")

	ds.close()
	testutil.Equal(t, "downloads after the close", ds.count(), 0)
	_, err = ds.begin(t.Context(), zeros(1))
	wantProblem(t, err, api.Overloaded, "try again")
}

func (ds *downloads) count() int {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return len(ds.byID)
}

// saveAll writes the snapshots of all shards, one after the other.
func (n *node) saveAll(t *testing.T, w io.Writer) error {
	scan, err := n.BeginScan(t.Context())
	testutil.Must(t, err)
	return scan.SaveShards(t.Context(), func(_ uint32, file io.WriterTo) error {
		_, err := file.WriteTo(w)
		return err
	})
}

func TestADownloadHasAllPagesOrIsCanceled(t *testing.T) {
	c := newCluster(t)
	c.fill(1, 2*manyKeys)
	var own, downloaded bytes.Buffer
	testutil.Must(t, errors.Join(c.n4.saveAll(t, &own), c.n1.saveAll(t, &downloaded)))
	if own.Len() < 2*pageBytes {
		t.Fatalf("the shards have only %d bytes", own.Len())
	}
	testutil.Equal(t, "the bytes are the same", bytes.Equal(own.Bytes(), downloaded.Bytes()), true)

	_, closed := io.Pipe()
	closed.Close()
	testutil.ErrorIs(t, "a save to a closed pipe", c.n1.saveAll(t, closed), io.ErrClosedPipe)
	testutil.Equal(t, "downloads that the holder keeps", c.n4.downloads.count(), 0)
}
