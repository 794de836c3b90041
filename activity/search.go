package activity

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Search returns the newest records that match q and whose policy passes match.
func (l *Denials) Search(ctx context.Context, q api.DenialQuery, match func(policy string) bool) (out api.DenialList, err error) {
	consider := func(d *api.Denial) {
		switch policy, _ := api.CutAnonymous(d.Policy); {
		case d.Last.Before(q.Since), !q.Until.IsZero() && d.First.After(q.Until):
		case d.Key == "":
			out.Unrecorded += d.Count
		case (q.Key == "" || d.Key == q.Key) && match(policy):
			out.Denials = append(out.Denials, *d)
		}
	}
	l.flushMu.Lock()
	files := l.list()
	l.mu.Lock()
	for _, d := range l.pending {
		consider(d)
	}
	l.mu.Unlock()
	l.flushMu.Unlock()

	for i, f := range slices.Backward(files) {
		out.Denials = join(out.Denials)
		if len(out.Denials) > q.Limit || ctx.Err() != nil {
			break
		}
		text, _ := os.ReadFile(l.path(f)) // it may just have been deleted
		begins := scan(text[:min(int64(len(text)), f.size)], q, consider)
		if !begins.IsZero() && begins.Before(q.Since) {
			break
		}
		if i == 0 && f.number > 0 {
			out.DeletedBefore = begins
		}
	}
	return MergeDenials(q.Limit, slices.Values([]api.DenialList{out})), ctx.Err()
}

// scan yields the records in a file that may match q, and skips damaged lines. It returns the time of the
// first record.
func scan(text []byte, q api.DenialQuery, consider func(*api.Denial)) (begins time.Time) {
	// A text search is a hundred times faster than decoding.
	wanted, _ := json.Marshal(cmp.Or(q.Key, q.Policy))
	wanted = wanted[:len(wanted)-1]
	for line := range bytes.Lines(text) {
		if !begins.IsZero() && !bytes.Contains(line, wanted) && !bytes.Contains(line, []byte(`"key":""`)) {
			continue
		}
		var d api.Denial
		if json.Unmarshal(line, &d) != nil {
			continue
		}
		begins = cmp.Or(begins, d.First)
		if !q.Until.IsZero() && d.First.Sub(q.Until) > time.Minute {
			break
		}
		consider(&d)
	}
	return begins
}

// join merges records with the same subject if they are at most a minute apart.
func join(records []api.Denial) []api.Denial {
	slices.SortFunc(records, func(a, b api.Denial) int { return a.First.Compare(b.First) })
	joined, latest := []api.Denial{}, map[subject]int{}
	for _, d := range records {
		i, ok := latest[subjectOf(&d)]
		if !ok || d.First.Sub(joined[i].Last) > time.Minute {
			latest[subjectOf(&d)] = len(joined)
			joined = append(joined, d)
			continue
		}
		joined[i].Count += d.Count
		if d.Last.After(joined[i].Last) {
			joined[i].Last = d.Last
		}
	}
	return joined
}

// MergeDenials returns the newest records from several nodes.
func MergeDenials(limit int, parts iter.Seq[api.DenialList]) (out api.DenialList) {
	for part := range parts {
		out.Denials = append(out.Denials, part.Denials...)
		out.Unrecorded += part.Unrecorded
		if part.DeletedBefore.After(out.DeletedBefore) {
			out.DeletedBefore = part.DeletedBefore
		}
	}
	out.Denials = join(out.Denials)
	slices.SortStableFunc(out.Denials, func(a, b api.Denial) int { return b.Last.Compare(a.Last) })
	out.Denials = out.Denials[:min(limit, len(out.Denials))]
	return out
}
