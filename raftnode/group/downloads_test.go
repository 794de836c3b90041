package group

import (
	"encoding/binary"
	"io"
	"testing"
	"testing/synctest"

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
