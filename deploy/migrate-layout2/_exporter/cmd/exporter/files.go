package main

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
)

// overridesPerFile keeps a file under the 16 MiB that rlstore reads, even if each override is as large as it can be.
const overridesPerFile = 2000

// usage is the CSV file of one policy.
type usage struct {
	text     bytes.Buffer
	csv      *csv.Writer // can't fail, because it writes to text
	rows     int
	firstEnd int64 // Unix time at which the first of the rows' windows ends; 0 if they have none
}

func newUsage() *usage {
	u := &usage{}
	u.csv = csv.NewWriter(&u.text)
	_ = u.csv.Write([]string{"key", "limit_name", "used"})
	return u
}

func (u *usage) add(c fsm.Count) {
	_ = u.csv.Write([]string{escape(c.Key), limitName(c.Limit), strconv.FormatInt(c.Used, 10)})
	u.rows++
	if end := c.WindowEnd.Unix(); !c.WindowEnd.IsZero() && (u.firstEnd == 0 || end < u.firstEnd) {
		u.firstEnd = end
	}
}

// escape does the same as in today's internal/usagecsv: it puts an apostrophe before a key that a spreadsheet would
// run as a formula, and before a key that looks like the result.
func escape(key string) string {
	text := strings.TrimSpace(strings.TrimLeft(key, "'"))
	if text != "" && strings.Contains("=+-@", text[:1]) {
		return "'" + key
	}
	return key
}

// limitName returns a limit's new name. Today, only the limits of a pool may start with "pool".
func limitName(old string) string {
	if strings.HasPrefix(old, "pool") {
		return "key-" + old
	}
	return old
}

// write writes all files but the report.
func (e *export) write(dir string) error {
	var errs []error
	writeFile := func(name string, text []byte, err error) {
		errs = append(errs, err, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	view := e.catalog.View()
	now, _ := e.catalog.Last()
	var index []byte
	for _, p := range view.List() {
		stem, u := strings.ReplaceAll(p.Name, "/", "+"), e.usage[p.Name]
		overrides, _ := view.Policies[p.Name].Overrides("", math.MaxInt, now)
		index = fmt.Appendf(index, "%s %d %d %d\n", p.Name, len(overrides), u.rows, u.firstEnd)

		p.Revision, p.ZoneRules, p.Limits = 0, nil, e.renameLimits(p.Name, p.Limits)
		text, err := toYAML(p)
		writeFile(stem+".policy.yaml", text, err)

		for i, o := range overrides {
			ttl := api.Duration((o.ExpiresInMS + 999) / 1000 * 1e9) // whole seconds, rounded up
			limits := liftOmitted(e.renameLimits(p.Name, o.Limits), p.Limits)
			overrides[i] = api.Override{Key: o.Key, Limits: limits, Reason: o.Reason, TTL: ttl}
		}
		for i, part := range slices.Collect(slices.Chunk(overrides, overridesPerFile)) {
			text, err := toYAML(part...)
			writeFile(fmt.Sprintf("%s.overrides-%d.yaml", stem, i+1), text, err)
		}
		u.csv.Flush()
		writeFile(stem+".usage.csv", u.text.Bytes(), nil)
	}
	writeFile("index", index, nil)
	writeFile("enforcement", []byte(view.Enforcement.Enforcement+"\n"), nil)
	return errors.Join(errs...)
}

// renameLimits returns the limits with their new names, and notes those that change.
func (e *export) renameLimits(policy string, limits []api.Limit) []api.Limit {
	limits = slices.Clone(limits)
	for i, l := range limits {
		if limits[i].Name = limitName(l.Name); limits[i].Name != l.Name {
			e.changes = append(e.changes, fmt.Sprintf(
				"policy %s: the limit %s is now named %s, because only a pool's limits may start with 'pool'",
				policy, l.Name, limits[i].Name))
		}
	}
	return limits
}

// liftOmitted returns an override's limits and, with unreachable numbers, the limits of the policy that it omits. The
// old override replaced those, but today they would apply.
func liftOmitted(limits, ofPolicy []api.Limit) []api.Limit {
	const unreachable = 1_000_000_000_000
	for _, l := range ofPolicy {
		if slices.ContainsFunc(limits, func(own api.Limit) bool { return own.Name == l.Name }) {
			continue
		}
		switch {
		case l.Max > 0:
			l.Max = unreachable
		case l.Per == api.Month:
			l.Rate = unreachable
		default:
			l.Rate = min(unreachable, int64(l.Per)) // at most one token per nanosecond
		}
		l.Burst = 0 // follows the rate
		limits = append(limits, l)
	}
	return limits
}

// toYAML returns a document for each value, with the fields that the value has in JSON.
func toYAML[T any](values ...T) ([]byte, error) {
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	for _, v := range values {
		text, err := json.Marshal(v)
		if err != nil {
			return nil, err
		}
		var document any
		if err := yaml.Unmarshal([]byte(notInYAML.Replace(string(text))), &document); err != nil {
			return nil, err
		}
		if err := encoder.Encode(document); err != nil {
			return nil, err
		}
	}
	err := encoder.Close()
	return out.Bytes(), err
}

// notInYAML escapes the characters that a key and JSON may contain, but YAML may not.
var notInYAML = strings.NewReplacer("\ufeff", `\ufeff`, "\ufffe", `\ufffe`, "\uffff", `\uffff`)
