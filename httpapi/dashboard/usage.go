package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// usageRows is how many rows the usage page shows. The download has all of them.
const usageRows = 100

// usageData is what the usage page shows.
type usageData struct {
	Policy api.Policy
	Name   string // of the policy, or of its anonymous part
	Window string // "current", "previous", "all", or "" if Date selects the window
	Date   string

	Rows           []usageRow
	Total          int
	Incomplete     []string // see [api.UsageList]
	HasOverflow    bool
	HasUnconfirmed bool
	Download       string // a URL, or ""

	query url.Values // of Download
}

// usageRow is an [api.Usage] with what a page needs to show it.
type usageRow struct {
	api.Usage
	Policy string
	Unit   string
	zone   *time.Location
}

// newUsageRows takes each row's unit from the first of limits with its name.
func newUsageRows(usage []api.Usage, p *api.Policy, limits []api.Limit) (rows []usageRow) {
	zone := zoneOf(p)
	for _, u := range usage {
		rows = append(rows, usageRow{Usage: u, Policy: p.Name, Unit: unitOf(limits, u.LimitName), zone: zone})
	}
	return rows
}

func zoneOf(p *api.Policy) *time.Location {
	zone, err := time.LoadLocation(p.TimeZone)
	if err != nil { // a node with newer time zones has accepted it; pages name the zone that they use
		return time.UTC
	}
	return zone
}

// unitOf returns the unit of the first limit with a name, or "".
func unitOf(limits []api.Limit, name string) string {
	if i := slices.IndexFunc(limits, func(l api.Limit) bool { return l.Name == name }); i >= 0 {
		return limits[i].Unit
	}
	return ""
}

// Amount formats a number of the row's tokens.
func (u usageRow) Amount(n int64) string { return formatAmount(u.Unit, n) }

// Share returns how much of the limit is used.
func (u usageRow) Share() string { return percentage(uint64(u.Used), uint64(u.Limit)) }

// Window names the row's window in the policy's time zone, or returns "" if it has none.
func (u usageRow) Window() string {
	if u.WindowStart == nil || u.WindowEnd == nil {
		return ""
	}
	return describeWindow(u.WindowStart.In(u.zone), u.WindowEnd.In(u.zone))
}

// describeWindow names a window. If it consists of whole days, the text includes the last day.
func describeWindow(start, end time.Time) string {
	const day = "Jan 2, 2006"
	last := end.Add(-time.Nanosecond)
	startsDay := func(t time.Time) bool { return t.Add(-time.Nanosecond).Day() != t.Day() }
	oneDay := start.Format(day) == last.Format(day)
	switch {
	case !startsDay(start) || !startsDay(end):
		clock := "15:04"
		if !start.Truncate(time.Minute).Equal(start) || !end.Truncate(time.Minute).Equal(end) {
			clock = "15:04:05.999"
		}
		if oneDay {
			return start.Format(day+", "+clock) + " to " + end.Format(clock+" MST")
		}
		return start.Format(day+", "+clock) + " to " + end.Format(day+", "+clock+" MST")
	case oneDay:
		return start.Format(day)
	case start.Day() == 1 && end.Day() == 1 && start.Month() == last.Month() && start.Year() == last.Year():
		return start.Format("January 2006")
	case start.Year() != last.Year():
		return start.Format(day) + " to " + last.Format(day)
	}
	return start.Format("Jan 2") + " to " + last.Format(day)
}

// filledIn returns these fields of the form without the blank ones, because the API rejects empty filters.
func (req *pageRequest) filledIn(names ...string) url.Values {
	query := url.Values{}
	for _, name := range names {
		if value := req.FormValue(name); value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// usageQuery returns the parameters of GET /v1/usage that the form asks for.
func usageQuery(req *pageRequest) url.Values {
	query := req.filledIn("policy", "prefix", "window")
	if search := req.pasted("search"); search != "" {
		query.Set("search", search)
	}
	if name := req.pastedName("limit_name"); name != "" {
		query.Set("limit_name", name)
	}
	if above := req.pasted("above"); above != "" { // the form has a number
		query.Set("above", strings.TrimSuffix(above, "%")+"%")
	}
	if date := req.pasted("date"); date != "" {
		query.Set("window", date)
	}
	return query
}

// usagePage lists the keys of a policy. That reads every bucket, so the page must not refresh itself.
func usagePage(req *pageRequest) (any, error) {
	query := usageQuery(req)
	data := usageData{Name: query.Get("policy"), Download: "/ui/usage.csv?" + query.Encode(), query: maps.Clone(query)}
	switch window := cmp.Or(query.Get("window"), api.WindowCurrent); window {
	case api.WindowCurrent, api.WindowPrevious, api.WindowAll:
		data.Window = window
	default:
		data.Date = window
	}
	var err error
	if data.Policy, err = req.policy(policyOf(data.Name)); err != nil {
		return nil, err
	}
	query.Set("limit", fmt.Sprint(usageRows))
	var list api.UsageList
	if err := req.get("/v1/usage?"+query.Encode(), &list); err != nil {
		req.Problem = api.AsProblem(err) // keep the form, so that the visitor can choose another window
		return data, nil
	}
	hasKey := slices.ContainsFunc(list.Usage, func(u api.Usage) bool { return !u.Overflow })
	switch {
	case hasKey:
	case req.Method == http.MethodPost: // the filter may be a secret; see [findPage]
		data.Download = ""
	case req.CallerKey("search") != "":
		return req.pageOfCaller("search"), nil
	}
	data.Rows, data.Total = newUsageRows(list.Usage, &data.Policy, data.Limits()), list.Total
	data.Incomplete = list.Incomplete
	data.HasOverflow = slices.ContainsFunc(list.Usage, func(u api.Usage) bool { return u.Overflow })
	data.HasUnconfirmed = slices.ContainsFunc(list.Usage, func(u api.Usage) bool { return u.Unconfirmed > 0 })
	return data, nil
}

// DownloadAll returns the URL of the CSV with all kept windows, or "" if that has nothing more.
func (d usageData) DownloadAll() string {
	if d.Window == api.WindowAll || !slices.ContainsFunc(d.Limits(), func(l api.Limit) bool { return l.Keep > 0 }) {
		return ""
	}
	query := maps.Clone(d.query)
	query.Set("window", api.WindowAll)
	return "/ui/usage.csv?" + query.Encode()
}

// KeepsAccounts reports whether rows can say how their tokens were paid.
func (d usageData) KeepsAccounts() bool {
	return slices.ContainsFunc(d.Limits(), func(l api.Limit) bool { return l.Keep > 0 || l.Credits }) ||
		slices.ContainsFunc(d.Rows, func(u usageRow) bool { return u.Overage > 0 }) // an override has keep of its own
}

// Limits returns the limits of the part of the policy that the page lists.
func (d usageData) Limits() []api.Limit {
	if _, anonymous := api.CutAnonymous(d.Name); anonymous && d.Policy.Anonymous != nil {
		return d.Policy.Anonymous.Limits
	}
	return d.Policy.Limits
}
