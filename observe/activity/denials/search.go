package denials

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	// maxRunGap is how far apart denials with the same subject may be to count as one run.
	maxRunGap = time.Minute
	// maxExtraFiles is how many files a search reads after its page is full, to find the start of its runs.
	// Without a bound, every search would read all files during a long flood.
	maxExtraFiles = 64
	// maxRanked is how many records a search by count adds up before it stops. Decoding them takes about a second.
	maxRanked = 200_000
)

// MayBeginEarlier is the entry in [api.DenialList.Incomplete] for a search that has stopped within a run.
const MayBeginEarlier = "Some rows may begin earlier and have a higher count; search for one key, or a shorter period."

// Shown describes the rows of a merged list, so that each node can add the parts that its own page has left out.
type Shown struct {
	Keys  map[string]bool `json:"keys"`
	First time.Time       `json:"first"` // of the earliest row
}

// Search returns the first rows of the records that match q and whose policy passes match. Unless shown is nil, it
// returns only the records of those keys.
func (l *Log) Search(
	ctx context.Context, q api.DenialQuery, shown *Shown, match func(policy string) bool,
) (api.DenialList, error) {
	var out api.DenialList
	consider := func(d *api.Denial) {
		switch policy, _ := api.CutAnonymous(d.Policy); {
		case d.Last.Before(q.Since), !q.Until.IsZero() && d.First.After(q.Until): // outside the time range
		case !match(policy) && !match(d.Policy): // "api" includes "api:anonymous", but not the reverse
		case d.Key == "":
			out.Unrecorded += d.Count
		case q.HideShadowed && d.Shadowed:
		case matchesKey(q, d.Key) && (shown == nil || shown.Keys[d.Key]):
			out.Denials = append(out.Denials, *d)
		}
	}

	// Note the file sizes together with the pending records, so a later flush can't make one count twice.
	l.flushMu.Lock()
	files := l.listFiles()
	l.noteFiles(time.Now(), files)
	l.mu.Lock()
	for _, d := range l.pending {
		consider(d)
	}
	l.mu.Unlock()
	l.flushMu.Unlock()

	var oldest time.Time // of the last file read
	mayBeginEarlier := func(d api.Denial) bool { return oldest.IsZero() || d.First.Sub(oldest) <= maxRunGap }
	extraFiles := 0
	for i, f := range slices.Backward(files) {
		if ctx.Err() != nil {
			break
		}
		if q.ByCount && len(out.Denials) >= maxRanked {
			out.Incomplete = []string{fmt.Sprintf("There are too many denials to add up, so some before %s UTC "+
				"are left out; search a shorter period.", oldest.UTC().Format(time.DateTime))}
			break
		}
		var isFull, isWithinRun bool
		if !q.ByCount { // any record can change a ranking
			out.Denials = newestRuns(out.Denials, q.Limit+1, q.IncludeRule)
			isFull = len(out.Denials) > q.Limit
			isWithinRun = slices.ContainsFunc(out.Denials, mayBeginEarlier)
		}
		if isFull && !isWithinRun {
			break
		}
		if extraFiles == maxExtraFiles {
			if isWithinRun {
				out.Incomplete = []string{MayBeginEarlier}
			}
			break
		}
		// A gap in this node's records doesn't end a shown row, because other nodes' denials may bridge it.
		isPastShown := shown != nil && !oldest.IsZero() && oldest.Before(shown.First)
		if isFull || isPastShown {
			extraFiles++
		}
		text, err := os.ReadFile(l.path(f))
		if err != nil && !errors.Is(err, os.ErrNotExist) { // it may just have been deleted
			return api.DenialList{}, err
		}
		text = text[:min(int64(len(text)), f.size)]
		oldest = scan(text, q, consider)
		if !oldest.IsZero() && oldest.Before(q.Since) {
			break
		}
		if i == 0 && f.number > 0 { // older files have been deleted
			out.DeletedBefore = oldest
		}
	}
	out.Denials = firstRows(out.Denials, q)
	if !q.IncludeRule {
		for i := range out.Denials {
			out.Denials[i].Source = ""
			out.Denials[i].PolicyRevision = 0
		}
	}
	return out, ctx.Err()
}

// matchesKey reports whether a key passes the key and tag filters of q.
func matchesKey(q api.DenialQuery, key string) bool {
	return (q.Key == "" || key == q.Key) && (q.Tag == "" || api.Tag(key) == q.Tag)
}

// scan yields the records in a file that may match q, and skips damaged lines. It returns the time of the
// first record.
func scan(text []byte, q api.DenialQuery, consider func(*api.Denial)) (oldest time.Time) {
	// A text search is a hundred times faster than decoding.
	wanted, _ := json.Marshal(cmp.Or(q.Key, q.Policy))
	wanted = wanted[:len(wanted)-1] // without the closing quote, it also matches a policy's anonymous part
	if q.Key == "" && q.Tag != "" {
		quoted, _ := json.Marshal(q.Tag)
		wanted = quoted[1 : len(quoted)-1] // it may be anywhere in the key
	}
	for line := range bytes.Lines(text) {
		mayMatch := bytes.Contains(line, wanted) || bytes.Contains(line, []byte(`"key":""`))
		isHidden := q.HideShadowed && bytes.Contains(line, []byte(`"shadowed":true`))
		if (!mayMatch || isHidden) && !oldest.IsZero() {
			continue
		}
		var d api.Denial
		if json.Unmarshal(line, &d) != nil {
			continue
		}
		oldest = cmp.Or(oldest, d.First)
		if !q.Until.IsZero() && d.First.Sub(q.Until) > time.Minute { // records are only roughly in order
			break
		}
		consider(&d)
	}
	return oldest
}

// firstRows merges records into the rows that q asks for.
func firstRows(records []api.Denial, q api.DenialQuery) []api.Denial {
	if q.ByCount {
		return highestCounts(records, q.Limit)
	}
	return newestRuns(records, q.Limit, q.IncludeRule)
}

// highestCounts adds up the records of each key in each policy, and returns the n highest sums. Shadow denials have
// separate sums.
func highestCounts(records []api.Denial, n int) []api.Denial {
	slices.SortFunc(records, func(a, b api.Denial) int { return a.First.Compare(b.First) })
	sums := []api.Denial{}
	index := map[subject]int{} // in sums
	for _, d := range records {
		s := subject{policy: d.Policy, key: d.Key, shadowed: d.Shadowed}
		if i, ok := index[s]; ok {
			extend(&sums[i], &d)
			continue
		}
		index[s] = len(sums)
		sums = append(sums, d)
	}
	slices.SortStableFunc(sums, func(a, b api.Denial) int { return cmp.Compare(b.Count, a.Count) })
	return sums[:min(n, len(sums))]
}

// extend adds a record to a row that starts no later.
func extend(row, d *api.Denial) {
	row.Count += d.Count
	if d.Last.After(row.Last) {
		row.Last = d.Last
	}
}

// newestRuns merges records with the same subject if they are at most maxRunGap apart, and returns the newest n.
// A run ends when its limit changes size. Unless bySource is set, it can have several sources.
func newestRuns(records []api.Denial, n int, bySource bool) []api.Denial {
	slices.SortFunc(records, func(a, b api.Denial) int { return a.First.Compare(b.First) })
	joined := []api.Denial{}
	latest := map[subject]int{} // index in joined
	for _, d := range records {
		s := subjectOf(&d)
		s.size = 0 // compared below, because a reported denial's size is unreliable
		if !bySource {
			s.source = ""
		}
		if original, ok := latest[originalOf(s)]; ok && isReported(&d) {
			copyRule(&d, &joined[original])
		}
		i, ok := latest[s]
		isResized := ok && d.Limit != joined[i].Limit && !isReported(&d)
		if !ok || isResized || d.First.Sub(joined[i].Last) > maxRunGap {
			latest[s] = len(joined)
			joined = append(joined, d)
			continue
		}
		extend(&joined[i], &d)
	}
	slices.SortStableFunc(joined, func(a, b api.Denial) int { return b.Last.Compare(a.Last) })
	return joined[:min(n, len(joined))]
}

// isReported reports whether a client has repeated a denial, and told a node only with a later take. The record then
// describes that take, whose limit may have been raised meanwhile.
func isReported(d *api.Denial) bool { return d.Source == api.SourceRemembered && d.PolicyRevision == 0 }

// originalOf returns the subject of the denial that a remembered one repeats.
func originalOf(s subject) subject {
	s.source = api.SourceStore
	return s
}

// copyRule gives d the limit and the revision of an earlier run, if that has only just ended.
func copyRule(d, original *api.Denial) {
	if d.First.Sub(original.Last) <= maxRunGap {
		d.Limit = original.Limit
		d.PolicyRevision = original.PolicyRevision
	}
}

// Merge returns the first rows of several nodes' answers to q.
func Merge(q api.DenialQuery, parts iter.Seq[api.DenialList]) (out api.DenialList) {
	for part := range parts {
		out.Denials = append(out.Denials, part.Denials...)
		out.Unrecorded += part.Unrecorded
		for _, gap := range part.Incomplete {
			if !slices.Contains(out.Incomplete, gap) {
				out.Incomplete = append(out.Incomplete, gap)
			}
		}
		if part.DeletedBefore.After(out.DeletedBefore) {
			out.DeletedBefore = part.DeletedBefore
		}
	}
	if q.HideShadowed { // 0.18.0 ignores this filter
		out.Denials = slices.DeleteFunc(out.Denials, func(d api.Denial) bool { return d.Shadowed })
	}
	out.Denials = firstRows(out.Denials, q)
	return out
}
