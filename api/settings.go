package api

import (
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/internal/text/human"
)

// Settings are the settings of a cluster. GET and PUT /v1/cluster/settings use them.
type Settings struct {
	// BucketMemory limits the memory for buckets on each node. 0 means no limit. You can't set it to 0;
	// only clusters that predate this setting have that value.
	BucketMemory Bytes `json:"bucket_memory"`
	// ReplicationFactor is how many nodes hold each shard: [ReplicateToAll], "3" or "5". In an update, "" keeps the
	// current value. An update that sets it may leave BucketMemory at 0.
	ReplicationFactor string `json:"replication_factor,omitempty"`
	// WebhookURL receives each warning as a [Webhook], and is "" if none is configured. In an update, "" keeps the
	// current value and [WebhookOff] removes it. Credentials in the URL are shown only to admins.
	WebhookURL string `json:"webhook_url,omitempty"`
	// AutoRepair is how long a member must be unresponsive before the cluster replaces it or moves its replicas:
	// [AutoRepairOff], or a duration of at least 5s. In an update, "" keeps the current value.
	AutoRepair string `json:"auto_repair,omitempty"`
}

// ReplicateToAll is the default [Settings.ReplicationFactor]: every node holds every shard.
const ReplicateToAll = "all"

// Values of [Settings.AutoRepair]. A cluster begins with the default, or with off if it predates the setting.
const (
	AutoRepairOff     = "off"
	DefaultAutoRepair = "5m"
)

// minAutoRepair exceeds the three seconds after which a node counts as unresponsive.
const minAutoRepair = 5 * time.Second

// ParseAutoRepair returns a value of [Settings.AutoRepair] in its shortest form, or an [InvalidRequest] problem.
func ParseAutoRepair(text string) (string, error) {
	if _, isOff := human.Choice(text, AutoRepairOff); isOff {
		return AutoRepairOff, nil
	}
	d, err := human.Duration(text)
	if err != nil || d < minAutoRepair {
		return "", NewProblem(InvalidRequest, "auto_repair is %.40q; %s", text, human.Advice(err, "use off, or a duration of at least 5s, such as 5m"))
	}
	return Duration(d).String(), nil
}

// Bounds of [Settings.BucketMemory].
const (
	MinBucketMemory Bytes = 1 << 20
	MaxBucketMemory Bytes = 1 << 40
)

// Check returns an [InvalidRequest] problem if a value is invalid.
func (s *Settings) Check() error {
	if s.WebhookURL != "" {
		if err := CheckWebhookURL(s.WebhookURL); err != nil {
			return err
		}
	}
	if _, err := ParseAutoRepair(s.AutoRepair); err != nil && s.AutoRepair != "" {
		return err
	}
	switch s.ReplicationFactor {
	case "", ReplicateToAll, "3", "5":
	default:
		return NewProblem(InvalidRequest, "replication_factor is %.40q; use all, 3 or 5", s.ReplicationFactor)
	}
	if s.BucketMemory == 0 && *s != (Settings{}) {
		return nil
	}
	if s.BucketMemory < MinBucketMemory || s.BucketMemory > MaxBucketMemory {
		return NewProblem(InvalidRequest, "bucket_memory is %s; it must be %s to %s",
			s.BucketMemory, MinBucketMemory, MaxBucketMemory)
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

// MarshalText returns the same text as String.
func (b Bytes) MarshalText() ([]byte, error) { return []byte(b.String()), nil }

// UnmarshalText accepts a number followed by B, KiB, MiB, GiB or TiB, in any case, up to 8 TiB.
func (b *Bytes) UnmarshalText(text []byte) error {
	n, err := human.Size(strings.TrimPrefix(string(text), "+"))
	if err != nil || n > 1<<43 {
		return fmt.Errorf("invalid size %.40q; %s", text, human.Advice(err, "use a value such as 512MiB or 1GiB"))
	}
	*b = Bytes(n)
	return nil
}
