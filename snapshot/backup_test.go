package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// listFiles returns the group and size of each file in a backup. It stops reading a file that begins with
// "skip".
func listFiles(backup []byte) (list []string, err error) {
	_, err = ReadBackup(bytes.NewReader(backup), func(group uint32, file io.Reader) error {
		first := make([]byte, 4)
		n, err := io.ReadFull(file, first)
		if err != nil && err != io.EOF || string(first) == "skip" {
			list = append(list, fmt.Sprint(group, " skip"))
			return nil
		}
		rest, err := io.ReadAll(file)
		list = append(list, fmt.Sprint(group, " ", n+len(rest)))
		return err
	})
	return list, err
}

func TestABackupHasAllItsFilesOrIsCorrupt(t *testing.T) {
	var buf bytes.Buffer
	w := NewBackupWriter(&buf, 1)
	for group, text := range []string{"first", "", "skipped", strings.Repeat("x", bufferSize+1)} {
		testutil.Must(t, w.Add(uint32(group), strings.NewReader(text)))
	}
	testutil.Must(t, w.Close())
	got, err := listFiles(buf.Bytes())
	testutil.Must(t, err)
	testutil.Equal(t, "the files", strings.Join(got, ", "), fmt.Sprint("0 5, 1 0, 2 skip, 3 ", bufferSize+1))
	for _, n := range []int{headerSize, 100, buf.Len() / 2, buf.Len() - 1} {
		if _, err := listFiles(buf.Bytes()[:n]); !isCorrupt(err) {
			t.Errorf("the first %d bytes: got %v, want a CorruptError", n, err)
		}
		bad := bytes.Clone(buf.Bytes())
		bad[n] ^= 1
		if _, err := listFiles(bad); !isCorrupt(err) {
			t.Errorf("byte %d flipped: got %v, want a CorruptError", n, err)
		}
	}
}

func TestABackupWithAnUnknownRecordIsCorrupt(t *testing.T) {
	var buf bytes.Buffer
	w := NewBackupWriter(&buf, 1)
	testutil.Must(t, w.Add(0, strings.NewReader("first")))
	testutil.Must(t, errors.Join(w.w.Record(recBytes+1, []byte("new")), w.Close()))
	if _, err := listFiles(buf.Bytes()); !isCorrupt(err) {
		t.Errorf("got %v, want a CorruptError", err)
	}
}
