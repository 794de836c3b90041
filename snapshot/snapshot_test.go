package snapshot

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

type record struct {
	typ     uint8
	payload string
}

var testHeader = Header{Kind: KindBuckets, Version: 3, Group: 5, Index: 884213, TimeNS: 93200000000}

func encode(t testing.TB, h Header, records ...record) []byte {
	t.Helper()
	var buf bytes.Buffer
	w := NewWriter(&buf, h)
	for _, r := range records {
		testutil.Must(t, w.Record(r.typ, []byte(r.payload)))
	}
	testutil.Must(t, w.Close())
	if w.Size() != int64(buf.Len()) {
		t.Fatalf("Size() = %d, want %d", w.Size(), buf.Len())
	}
	return buf.Bytes()
}

// decode reads a whole file. err is nil only if it is undamaged.
func decode(r io.Reader) (h Header, records []record, err error) {
	sr, err := NewReader(r)
	if err != nil {
		return h, nil, err
	}
	for {
		typ, payload, err := sr.Next()
		if err == io.EOF {
			return sr.Header(), records, nil
		}
		if err != nil {
			if _, _, again := sr.Next(); again != err {
				return h, nil, errors.New("the first error does not stick")
			}
			return h, nil, err
		}
		records = append(records, record{typ, string(payload)})
	}
}

func TestRecordsSurviveARoundTrip(t *testing.T) {
	cases := map[string][]record{
		"no records":             nil,
		"an empty payload":       {{1, ""}},
		"several":                {{1, "a"}, {255, "bb"}, {1, strings.Repeat("c", 1000)}},
		"larger than the buffer": {{1, strings.Repeat("x", 3*bufferSize+1)}, {2, "y"}},
		"the largest":            {{7, strings.Repeat("z", MaxRecord)}},
	}
	for name, want := range cases {
		t.Run(name, func(t *testing.T) {
			file := encode(t, testHeader, want...)
			for _, r := range []io.Reader{
				bytes.NewReader(file),
				iotest.HalfReader(bytes.NewReader(file)),
				iotest.DataErrReader(bytes.NewReader(file)),
			} {
				h, got, err := decode(r)
				testutil.Must(t, err)
				if h != testHeader {
					t.Errorf("header %+v, want %+v", h, testHeader)
				}
				if !slices.Equal(got, want) {
					t.Errorf("the records differ: got %d, want %d", len(got), len(want))
				}
			}
		})
	}
}

func smallFile(t testing.TB) []byte {
	return encode(t, testHeader, record{1, "first"}, record{2, ""}, record{1, "third"})
}

func TestCheckRejectsOtherStates(t *testing.T) {
	want := Header{Kind: KindBuckets, Version: 3, Group: 5}
	if err := testHeader.Check(want); err != nil {
		t.Errorf("Check rejected a matching header: %v", err)
	}
	for _, h := range []Header{
		{Kind: KindCatalog, Version: 3, Group: 5},
		{Kind: KindBuckets, Version: 4, Group: 5},
		{Kind: KindBuckets, Version: 3, Group: 6},
	} {
		if h.Check(want) == nil {
			t.Errorf("Check accepted %+v as %+v", h, want)
		}
	}
}
