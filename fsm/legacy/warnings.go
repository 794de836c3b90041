package legacy

import (
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// A warning takes the only token of a bucket that has the limit's window. So a limit warns once, whatever its percentages.

// warningMark is part of the policy name of every hidden warning bucket. No real name contains it.
const warningMark = " warns of "

// HasWarnings reports whether a keyspace is that of hidden warning buckets.
func HasWarnings(keyspace string) bool { return strings.Contains(keyspace, warningMark) }

// encodeWarningSets returns the encoded set of each limit's warnings.
func encodeWarningSets(s *bucket.Set, source *wire.LimitSet) []string {
	if s.Warnings == nil {
		return nil
	}
	sets := make([]string, len(s.Limits))
	for _, w := range s.Warnings {
		sets[w.Limit] = encodeWarningSet(source, &source.Limits[w.Limit])
	}
	return sets
}

func encodeWarningSet(set *wire.LimitSet, l *wire.Limit) string {
	name := fmt.Sprintf("%s%s%s %d", set.Policy, warningMark, l.Name, l.Burst)
	once := wire.LimitSet{Policy: name, Limits: []wire.Limit{{Rate: 1, Burst: 1, PerNS: l.PerNS}}}
	if l.Algorithm.Traits().Calendar {
		once.Limits[0].Algorithm, once.Limits[0].StartsOn, once.Zone = l.Algorithm, l.StartsOn, set.Zone
	}
	return string(wire.AppendLimitSet(nil, &once))
}

// ClaimWarning implements accounting.Keeper.
func (k *Keeper) ClaimWarning(b *bucket.Bucket, w *bucket.Warning, _ uint8, key string, _ int64) bool {
	e := k.store.Sets.MustIntern(infoOf(b.Set).warningSets[w.Limit], k.store.Format)
	var once bucket.Bucket
	k.store.Load(&once, e, key, e.Set.BucketHashOf(key))
	if hasWarned(&once) || k.store.NeedsOverflowBucket(&once) {
		return false
	}
	k.takeHidden(&once, 1)
	return true
}

func hasWarned(once *bucket.Bucket) bool { return once.Left(0) < 1 }
