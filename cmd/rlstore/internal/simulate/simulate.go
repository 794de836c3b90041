// Package simulate replays an access log through the real state machines to determine which requests a policy
// would have denied.
package simulate

import (
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/accesslog"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

// blockLength is how many requests the candidates get at a time.
const blockLength = 1 << 15

// Candidate is a policy to try. Candidates share nothing, so they may have the same name.
type Candidate struct {
	File string
	policydoc.Doc
}

// Report is the result of a simulation.
type Report struct {
	Requests int64          `json:"requests"`
	Skipped  int64          `json:"skipped"`
	Policies []PolicyReport `json:"policies"`

	From  time.Time        `json:"from,omitzero"`
	To    time.Time        `json:"to,omitzero"`
	Chart Chart            `json:"chart,omitzero"`
	Skips []accesslog.Skip `json:"skips,omitempty"`
	Notes []string         `json:"notes,omitempty"`
}

// PolicyReport is the result for one candidate.
type PolicyReport struct {
	Name       string      `json:"name"`
	Denied     int64       `json:"denied"` // includes Shadowed
	Keys       int         `json:"keys"`
	KeysDenied int         `json:"keys_denied"`
	Top        []KeyReport `json:"top"` // the most denied keys first

	Requests int64         `json:"-"` // that it was asked about
	File     string        `json:"file"`
	Shadowed int64         `json:"shadowed"` // a cluster would only report these denials
	Limits   []LimitReport `json:"limits"`   // the one with the most denials first
	Chart    []int64       `json:"chart"`    // denials in each step of [Report.Chart]
	Notes    []string      `json:"notes,omitempty"`
}

// KeyReport is the result for one key.
type KeyReport struct {
	Key      string `json:"key"`
	Requests int64  `json:"requests"`
	Denied   int64  `json:"denied"`
}

// LimitReport counts the denials of one limit. Each denial counts once, for the limit with the longest wait.
type LimitReport struct {
	Limit
	Denied int64 `json:"denied"`
}

// Limit identifies the limits with one name.
type Limit struct {
	Name      string `json:"name"`
	Anonymous bool   `json:"anonymous,omitempty"`
	Shadow    bool   `json:"shadow,omitempty"`
}

// Run replays the log for all candidates in one pass. It calls progress with the number of requests that are done.
func Run(log *accesslog.Log, candidates []Candidate, progress func(done int64)) (*Report, error) {
	period := log.Period()
	r := &Report{Requests: log.Requests, Skipped: log.Skipped(), Skips: log.Skips}
	if log.Requests > 0 {
		r.From, r.To = time.Unix(0, period.First).UTC(), time.Unix(0, period.Last).UTC()
		r.Chart, r.Notes = newChart(r.From, r.To), logNotes(log, period)
	}
	var replays []*replay
	for _, c := range candidates {
		p, err := newReplay(c, log, &r.Chart)
		if err != nil {
			return nil, fmt.Errorf("%s: policy %s: %w", c.File, c.Policy.Name, err)
		}
		replays = append(replays, p)
	}
	var block []accesslog.Request
	var done int64
	for request, err := range log.All() {
		if err != nil {
			return nil, err
		}
		r.Chart.count(r.Chart.Requests, request.Time)
		if block, done = append(block, request), done+1; len(block) < blockLength && done < log.Requests {
			continue
		}
		var all errgroup.Group
		for _, p := range replays {
			for _, s := range p.shards {
				all.Go(func() error { return s.takeAll(block) })
			}
		}
		if err := all.Wait(); err != nil {
			return nil, err
		}
		block = block[:0]
		progress(done)
	}
	for _, p := range replays {
		r.Policies = append(r.Policies, p.finish())
	}
	return r, nil
}

// logNotes returns what the reader must know about how the log was read.
func logNotes(log *accesslog.Log, period accesslog.Period) []string {
	notes := slices.Concat(log.Notes, keyNotes(log), hopNotes(log))
	if len(log.Servers) > 1 {
		var servers []string
		for _, s := range log.Servers {
			servers = append(servers, fmt.Sprintf("%s (%s)", s.Name, countRequests(s.Requests)))
		}
		notes = append(notes, "The lines have several origins: "+describe.And(servers)+
			". If one server passes requests on to another, they count twice; pass only the first one's log.")
	}
	if n := int(log.ContinuedLines); n > 0 {
		notes = append(notes, fmt.Sprintf("Quoted cells with line breaks take up %s.",
			describe.Count(n, "more line", "more lines")))
	}
	if !log.HasFractions {
		notes = append(notes, "Times are whole seconds, so the requests of each second arrive at once.")
	}
	if log.LacksZone {
		notes = append(notes, "Times without a zone were read as UTC.")
	}
	if period.Strays > 0 {
		notes = append(notes, fmt.Sprintf("Replayed, but too far in time for the charts: %s, such as %s:%d.",
			countRequests(period.Strays), period.Stray.File, period.Stray.Line))
	}
	return notes
}

// keyNotes names the fields that keys came from, and those of --key that the log lacks.
func keyNotes(log *accesslog.Log) (notes []string) {
	var used []string
	for _, f := range log.KeyFields {
		switch {
		case f.Requests == log.Requests:
			used = append(used, f.Name)
		case f.Requests > 0:
			used = append(used, fmt.Sprintf("%s (%s)", f.Name, countRequests(f.Requests)))
		case !f.Seen && len(log.Fields.Key) > 0:
			notes = append(notes, fmt.Sprintf("No line has the field %q; check its spelling in --key.", f.Name))
		}
	}
	return append(notes, fmt.Sprintf("Keys come from the %s %s.",
		describe.Plural(len(used), "field", "fields"), describe.And(used)))
}

// hopNotes says which address of a list was taken for the caller.
func hopNotes(log *accesslog.Log) (notes []string) {
	hops, proxies := log.Hops, max(1, log.Fields.Proxies)
	if hops.Lists > 0 {
		notes = append(notes, fmt.Sprintf("The caller is address %d from the right in %s, such as %s in %.200q. "+
			"If that is a load balancer, raise check.proxies in the policy, or use --proxies %d.",
			proxies, describe.Count(int(hops.Lists), "list", "lists"), hops.Chosen, hops.List, proxies+1))
	}
	if hops.Singles > 0 {
		notes = append(notes, fmt.Sprintf("Despite %d proxies, the only logged address is the caller of %s.",
			proxies, countRequests(hops.Singles)))
	}
	return notes
}

func countRequests(n int64) string { return describe.Count(int(n), "request", "requests") }
