package simulate

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/accesslog"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

const topKeys = 10

// replay runs one candidate. Its shards work in parallel, and their number doesn't change the result.
type replay struct {
	keys   []accesslog.Key
	groups []uint32      // for each key of the log, its index in keys, or notReplayed
	sets   []*policy.Set // for each key
	chart  *Chart
	shards []*shard

	deniedByKey []int64 // only a key's shard writes its element
	report      PolicyReport
}

func newReplay(c Candidate, log *accesslog.Log, chart *Chart) (*replay, error) {
	catalog, err := c.catalog(chart.Start, chart.end())
	if err != nil {
		return nil, err
	}
	keys, groups := c.keysIn(log)
	p := &replay{
		groups: groups,
		keys:   keys, sets: make([]*policy.Set, len(keys)), chart: chart, deniedByKey: make([]int64, len(keys)),
		report: PolicyReport{
			Name: c.Policy.Name, File: c.File, Keys: len(keys), Notes: c.notes(),
			Top: []KeyReport{}, Limits: []LimitReport{}, Chart: make([]int64, len(chart.Requests)),
		},
	}
	named, _ := catalog.LimitSet(c.Policy.Name)
	anonymous, _ := catalog.LimitSet(api.Anonymous(c.Policy.Name))
	addresses, mayOverflow := 0, false
	for i, key := range keys {
		p.report.Requests += key.Requests
		set := named
		if key.Address {
			set, addresses = anonymous, addresses+1
		}
		p.sets[i] = set.ForKey(key.Name)
		mayOverflow = mayOverflow || set.MaxKeys != 0 && set.MaxKeys < int64(len(keys))
	}
	if unchecked := log.Requests - p.report.Requests; unchecked > 0 {
		p.notef("Left out, because the policy doesn't apply or an earlier one denied them: %s.", countRequests(unchecked))
	}
	if addresses > 0 && anonymous != named {
		p.notef("The anonymous limits apply to %s.", describe.Count(addresses, "address", "addresses"))
	}
	shards := runtime.GOMAXPROCS(0)
	if mayOverflow || named.PoolLimits > 0 || anonymous.PoolLimits > 0 {
		shards = 1 // the keys affect each other
	}
	for number := range shards {
		p.shards = append(p.shards, newShard(p, number))
	}
	return p, nil
}

func (p *replay) notef(format string, args ...any) {
	p.report.Notes = append(p.report.Notes, fmt.Sprintf(format, args...))
}

func (p *replay) finish() PolicyReport {
	r := &p.report
	for i, denied := range p.deniedByKey {
		if denied == 0 {
			continue
		}
		r.KeysDenied++
		key := KeyReport{Key: p.keys[i].Name, Requests: p.keys[i].Requests, Denied: denied}
		rank, _ := slices.BinarySearchFunc(r.Top, key, func(a, b KeyReport) int {
			return cmp.Or(cmp.Compare(b.Denied, a.Denied), strings.Compare(a.Key, b.Key))
		})
		r.Top = slices.Insert(r.Top, rank, key)[:min(r.KeysDenied, topKeys)]
	}
	var tooCostly, inOverflowBucket int64
	byLimit := map[Limit]int64{}
	for _, s := range p.shards {
		tooCostly, inOverflowBucket = tooCostly+s.tooCostly, inOverflowBucket+s.inOverflowBucket
		for limit, denied := range s.deniedByLimit {
			byLimit[limit] += denied
		}
		for step, denied := range s.deniedByStep {
			r.Chart[step] += denied
		}
	}
	for limit, denied := range byLimit {
		if r.Denied += denied; limit.Shadow {
			r.Shadowed += denied
		}
		r.Limits = append(r.Limits, LimitReport{limit, denied})
	}
	slices.SortFunc(r.Limits, func(a, b LimitReport) int {
		return cmp.Or(cmp.Compare(b.Denied, a.Denied), strings.Compare(a.String(), b.String()))
	})
	if r.Shadowed > 0 {
		p.notef("Counted as denied, although shadow enforcement lets them pass: %s.", countRequests(r.Shadowed))
	}
	if tooCostly > 0 {
		p.notef("Counted as denied, because they cost more than a burst: %s.", countRequests(tooCostly))
	}
	if inOverflowBucket > 0 {
		p.notef("max_keys was reached, and %s shared a bucket with other keys.", countRequests(inOverflowBucket))
	}
	return *r
}

// String returns the limit's name for people.
func (l Limit) String() string {
	name := l.Name
	if l.Anonymous {
		name = "anonymous " + name
	}
	if l.Shadow {
		name += " (shadow)"
	}
	return name
}
