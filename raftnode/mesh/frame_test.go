package mesh

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"runtime"
	"testing"
)

func TestAPeerThatOnlyClaimsALargeFrameCostsNoMemory(t *testing.T) {
	claim := append(binary.BigEndian.AppendUint32(nil, maxFrame-4), make([]byte, sizeAfterLength)...)
	r := bufio.NewReader(nil)
	const reads = 100
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range reads {
		r.Reset(bytes.NewReader(claim))
		if f, err := readFrame(r); err == nil {
			t.Fatalf("a frame of %d bytes was read from %d", len(f.payload), len(claim))
		}
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / reads; each > 128<<10 {
		t.Errorf("each read allocated %d bytes, want at most 128 KiB", each)
	}
}
