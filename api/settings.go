package api

import (
	"fmt"
	"math/bits"
	"strconv"
	"strings"
)

// Settings are the settings of a cluster. GET and PUT /v1/cluster/settings use them.
type Settings struct {
	// BucketMemory limits the memory for buckets on each node. 0 means no limit. Only clusters
	// created by rlstore 0.2 have that value.
	BucketMemory Bytes `json:"bucket_memory"`
}

// Bounds of [Settings.BucketMemory].
const (
	MinBucketMemory Bytes = 1 << 20
	MaxBucketMemory Bytes = 1 << 40
)

// Check returns an [InvalidRequest] problem if a value is invalid.
func (s *Settings) Check() error {
	if s.BucketMemory < MinBucketMemory || s.BucketMemory > MaxBucketMemory {
		return NewProblem(InvalidRequest, "bucket_memory is %s; it must be %s to %s", s.BucketMemory, MinBucketMemory, MaxBucketMemory)
	}
	return nil
}

// Bytes is a size that is written as a string, such as "512MiB".
type Bytes int64

var byteUnits = []string{"B", "KiB", "MiB", "GiB", "TiB"}

// String returns the shortest exact form.
func (b Bytes) String() string {
	unit := 0
	if b != 0 {
		unit = min(bits.TrailingZeros64(uint64(b))/10, len(byteUnits)-1)
	}
	return strconv.FormatInt(int64(b)>>(10*unit), 10) + byteUnits[unit]
}

// MarshalText implements [encoding.TextMarshaler].
func (b Bytes) MarshalText() ([]byte, error) { return []byte(b.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (b *Bytes) UnmarshalText(text []byte) error {
	s := string(text)
	digits := strings.TrimRight(s, "BKMGTi")
	n, err := strconv.ParseInt(digits, 10, 44)
	for unit, name := range byteUnits {
		if err == nil && n >= 0 && s[len(digits):] == name && n <= 1<<43>>(10*unit) {
			*b = Bytes(n << (10 * unit))
			return nil
		}
	}
	return fmt.Errorf("invalid size %.40q; write one such as 512MiB or 1GiB", s)
}

// Values of enforcement, from mildest to strictest.
const (
	EnforcementOff     = "off"     // allow every take and count nothing
	EnforcementShadow  = "shadow"  // count tokens, but allow every take
	EnforcementEnforce = "enforce" // deny takes that exceed a limit
)

// Enforcement is the cluster-wide enforcement. GET and PUT /v1/cluster/enforcement use it.
// It can make policies milder, but not stricter.
type Enforcement struct {
	Enforcement string `json:"enforcement"`

	// The server sets these for the last change.
	Author   string `json:"author,omitempty"`
	Reason   string `json:"reason,omitempty"`
	At       string `json:"at,omitempty"`       // RFC 3339, by the clock of the node that received the request
	Revision uint64 `json:"revision,omitempty"` // of the catalog
}

// Milder returns the milder of two enforcements. Unknown values count as [EnforcementEnforce].
func Milder(a, b string) string {
	for _, e := range []string{EnforcementOff, EnforcementShadow} {
		if a == e || b == e {
			return e
		}
	}
	return EnforcementEnforce
}
