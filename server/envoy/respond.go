package envoy

import (
	"maps"
	"math"
	"strconv"
	"strings"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/server/envoy/rules"
)

func (s *service) respond(
	req *rls.RateLimitRequest, descriptors []descriptor, overall rls.RateLimitResponse_Code,
) (*rls.RateLimitResponse, error) {
	resp := &rls.RateLimitResponse{OverallCode: overall}
	var shown *rls.RateLimitResponse_DescriptorStatus // the status that the headers describe
	var shownDenies, shownIsFull bool
	for _, d := range descriptors {
		status := d.status()
		resp.Statuses = append(resp.Statuses, status)
		denies := d.isOver() && !d.quota
		isKnown := status.CurrentLimit != nil && (d.binding.limit != nil || status.CurrentLimit.RequestsPerUnit > 0 || denies) // see client.WithUnavailable
		switch {
		case !isKnown:
		case denies:
			if !shownDenies || status.DurationUntilReset.Seconds >= shown.DurationUntilReset.Seconds {
				shown, shownDenies = status, true
			}
		case shown == nil, shownIsFull && !shownDenies && !d.isShownFull(),
			shownIsFull == d.isShownFull() && status.LimitRemaining < shown.LimitRemaining:
			shown, shownIsFull = status, d.isShownFull()
		}
	}
	if s.sendUnitHeaders {
		resp.ResponseHeadersToAdd = unitHeaders(resp.Statuses)
	}
	resp.ResponseHeadersToAdd = append(resp.ResponseHeadersToAdd, s.responseHeaders.describe(shown)...)
	resp.RequestHeadersToAdd = s.requestHeaders.describe(shown)
	var err error
	if s.sendMetadata {
		resp.DynamicMetadata, err = structpb.NewStruct(dynamicMetadata(req, descriptors))
	}
	return resp, err
}

// limitHeaders are the names of the headers that describe a limit.
type limitHeaders struct {
	enabled                 bool
	limit, remaining, reset string
}

// describe returns the headers for a status, which may be nil.
func (h limitHeaders) describe(status *rls.RateLimitResponse_DescriptorStatus) []*core.HeaderValue {
	if !h.enabled || status == nil {
		return nil
	}
	return []*core.HeaderValue{
		header(h.limit, int64(status.CurrentLimit.RequestsPerUnit)),
		header(h.remaining, int64(status.LimitRemaining)),
		header(h.reset, status.DurationUntilReset.Seconds),
	}
}

// unitHeaders describes, for each unit, the status with the fewest hits left, as in RateLimit-Remaining-Minutes.
func unitHeaders(statuses []*rls.RateLimitResponse_DescriptorStatus) (headers []*core.HeaderValue) {
	var units []string
	tightest := map[string]*rls.RateLimitResponse_DescriptorStatus{}
	for _, status := range statuses {
		l := status.CurrentLimit
		if l.GetUnit() == rls.RateLimitResponse_RateLimit_UNKNOWN {
			continue
		}
		unit := l.Unit.String()[:1] + strings.ToLower(l.Unit.String()[1:]) + "s"
		if n := l.UnitMultiplier.GetValue(); n > 1 {
			unit = strconv.Itoa(int(n)) + unit
		}
		if tightest[unit] == nil {
			units = append(units, unit)
		}
		if other := tightest[unit]; other == nil || status.LimitRemaining < other.LimitRemaining {
			tightest[unit] = status
		}
	}
	for _, unit := range units {
		headers = append(headers, header("RateLimit-Limit-"+unit, int64(tightest[unit].CurrentLimit.RequestsPerUnit)),
			header("RateLimit-Remaining-"+unit, int64(tightest[unit].LimitRemaining)))
	}
	return headers
}

func header(name string, n int64) *core.HeaderValue {
	return &core.HeaderValue{Key: name, Value: strconv.FormatInt(n, 10)}
}

func responseCode(over bool) rls.RateLimitResponse_Code {
	if over {
		return rls.RateLimitResponse_OVER_LIMIT
	}
	return rls.RateLimitResponse_OK
}

func (d *descriptor) status() *rls.RateLimitResponse_DescriptorStatus {
	status := &rls.RateLimitResponse_DescriptorStatus{Code: responseCode(d.isOver())}
	c := d.binding
	switch {
	case c == nil && d.unlimited, c != nil && c.Allowed && c.Overage:
		status.LimitRemaining = math.MaxUint32
		return status
	case c == nil:
		return status
	case c.limit != nil:
		status.CurrentLimit = c.limit.Reported
	default:
		status.CurrentLimit = &rls.RateLimitResponse_RateLimit{
			Name: d.Policy, RequestsPerUnit: uint32(min(limitheader.Quota(c.Limit, c.Remaining), math.MaxUint32)),
			Unit: rules.UnitOf(c.Window),
		}
	}
	if c.Allowed {
		status.LimitRemaining = uint32(min(c.Remaining, math.MaxUint32))
	}
	status.DurationUntilReset = &durationpb.Duration{Seconds: max(1, int64(math.Ceil(c.ResetAfter.Seconds())))}
	if d.isShownFull() {
		status.LimitRemaining, status.DurationUntilReset.Seconds = status.CurrentLimit.RequestsPerUnit, 1
	}
	return status
}

// isShownFull reports whether d has a policy that denies nothing for now; see limitheader.Select.
func (d *descriptor) isShownFull() bool {
	c := d.binding
	return c != nil && c.Allowed && c.Unenforced && c.limit == nil
}

// dynamicMetadata echoes the request for Envoy's later filters, and adds the metadata of the rules that
// allowed it.
func dynamicMetadata(req *rls.RateLimitRequest, descriptors []descriptor) map[string]any {
	var list []any
	var metadata map[string]any
	for i, sent := range req.Descriptors {
		var entries []any
		for _, e := range sent.Entries {
			entries = append(entries, e.Key+"="+strings.ToValidUTF8(e.Value, "\uFFFD"))
		}
		fields := map[string]any{"entries": entries}
		if sent.Limit != nil {
			fields["limit"] = sent.Limit.String()
		}
		if sent.HitsAddend != nil {
			fields["hitsAddend"] = sent.HitsAddend.Value
		}
		list = append(list, fields)
		if d := &descriptors[i]; d.binding != nil && !d.isOver() {
			metadata = mergeObjects(metadata, d.Metadata)
		}
	}
	all := map[string]any{"domain": req.Domain, "descriptors": list}
	if req.HitsAddend != 0 {
		all["hitsAddend"] = req.HitsAddend
	}
	if len(metadata) > 0 {
		all["metadata"] = metadata
	}
	return all
}

// mergeObjects returns the fields of two objects, without changing either. If both have a field, the first wins.
func mergeObjects(first, second map[string]any) map[string]any {
	both := map[string]any{}
	maps.Copy(both, second)
	for name, value := range first {
		if object, ok := value.(map[string]any); ok {
			other, _ := second[name].(map[string]any)
			value = mergeObjects(object, other)
		}
		both[name] = value
	}
	return both
}
