package accesslog

import (
	"bytes"

	"github.com/cespare/xxhash/v2"
)

const reasonCopy = "the file is a copy of one that was read before"

// fingerprint identifies a file by its start. A copy may have been made earlier or later, so one file is a copy of
// another if its lines begin the other's, or the other way round.
type fingerprint struct {
	hashes      []uint64 // of the first line, the first two, and so on
	lastRequest int64    // number of its line
}

// fingerprintOf ignores a last line that is cut off, unless there is no other.
func fingerprintOf(start []byte) *fingerprint {
	p, hash := &fingerprint{}, xxhash.New()
	for line := range bytes.Lines(start) {
		if text, whole := bytes.CutSuffix(line, []byte("\n")); whole || p.hashes == nil {
			hash.Write(text)
			p.hashes = append(p.hashes, hash.Sum64())
		}
	}
	return p
}

// copiedLines returns how many lines of a file were read before, as part of another file.
func (l *Log) copiedLines(p *fingerprint) (lines int64) {
	for _, earlier := range l.files {
		if n := min(len(p.hashes), len(earlier.hashes)); n > 0 && p.hashes[n-1] == earlier.hashes[n-1] {
			lines = max(lines, earlier.lastRequest)
		}
	}
	return lines
}
