package accesslog

import (
	"bytes"

	"github.com/cespare/xxhash/v2"
)

const reasonCopy = "the file is a copy of one that was read before"

// fingerprint identifies a file by its start. A copy may have been made earlier or later, so one file is a copy of
// another if its lines begin the other's, or the other way round. A header or a banner isn't enough for that.
type fingerprint struct {
	hashes                    []uint64 // of the first line, the first two, and so on
	start                     uint64   // hash of all of it, with a line that is cut off
	firstRequest, lastRequest int64    // numbers of their lines
}

func fingerprintOf(start []byte) *fingerprint {
	p, hash := &fingerprint{start: xxhash.Sum64(start)}, xxhash.New()
	for line := range bytes.Lines(start) {
		if bytes.HasSuffix(line, []byte("\n")) {
			hash.Write(line)
			p.hashes = append(p.hashes, hash.Sum64())
		}
	}
	return p
}

// copiedLines returns how many lines of a file were read before, as part of another file.
func (l *Log) copiedLines(p *fingerprint) (lines int64) {
	for _, earlier := range l.files {
		n := int64(min(len(p.hashes), len(earlier.hashes)))
		if p.start == earlier.start || n >= max(1, earlier.firstRequest) && p.hashes[n-1] == earlier.hashes[n-1] {
			lines = max(lines, earlier.lastRequest)
		}
	}
	return lines
}
