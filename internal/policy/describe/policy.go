package describe

import (
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Limits describes limits, or an override's changes to them, in one line.
func Limits(limits []api.Limit) string {
	var list []string
	for _, l := range limits {
		var text string
		switch t := wire.TraitsOf(l); {
		case l.Max == 0 && (l.Per == 0 || l.Rate == 0 && l.Stated == "overage"):
			list = append(list, l.Name+": "+changedFields(l))
			continue
		case t.Refills:
			text = fmt.Sprintf("%s: %s per %s, burst %d", l.Name, Amounts(l.Unit, l.Rate), l.Per, l.Burst)
		case t.Permits:
			text = fmt.Sprintf("%s: %d at a time", l.Name, l.Max)
		default:
			text = fmt.Sprintf("%s: %s per %s, %s", l.Name, Amounts(l.Unit, l.Rate), l.Per, l.Algorithm)
			if l.StartsOn > 1 {
				text += fmt.Sprintf(", starts on day %d", l.StartsOn)
			}
			if l.Keep > 0 {
				text += fmt.Sprintf(", keep %d", l.Keep)
			}
		}
		if l.Credits {
			text += ", plus credits"
		}
		if l.Overage {
			text += ", then overage"
		} else if l.States("overage") {
			text += ", no overage"
		}
		if l.Headroom != "" {
			text += ", headroom " + l.Headroom
		}
		if l.Enforcement != "" {
			text += ", " + l.Enforcement
		}
		list = append(list, text)
	}
	return strings.Join(list, "; ")
}

// changedFields describes a change that is no whole limit.
func changedFields(l api.Limit) string {
	var fields []string
	add := func(name string, value any, isSet bool) {
		if isSet {
			fields = append(fields, fmt.Sprint(name, " ", value))
		}
	}
	add("algorithm", l.Algorithm, l.Algorithm != "")
	add("rate", l.Rate, l.Rate != 0 || l.States("rate"))
	add("per", l.Per, l.Per != 0)
	add("burst", l.Burst, l.Burst != 0)
	add("overage", l.Overage, l.Overage || l.States("overage"))
	add("starts on day", l.StartsOn, l.StartsOn != 0)
	add("keep", l.Keep, l.Keep != 0)
	add("unit", l.Unit, l.Unit != "")
	add("warn at", l.WarnAt, l.WarnAt != "")
	add("headroom", l.Headroom, l.Headroom != "")
	add("enforcement", l.Enforcement, l.Enforcement != "")
	add("credits", l.Credits, l.Credits)
	return strings.Join(fields, ", ")
}

// Blocks describes the durations of block_for, such as "1m, then 15m".
func Blocks(durations []api.Duration) string {
	var list []string
	for _, d := range durations {
		list = append(list, d.String())
	}
	return strings.Join(list, ", then ")
}

// EnforcementWarning warns that no policy denies takes.
func EnforcementWarning(enforcement string) string {
	return fmt.Sprintf("Enforcement is %s for the whole cluster: no policy denies takes. "+
		"Inline, Envoy and Redis limits without a policy still apply. "+
		"To resume enforcement, run 'rlstore cluster enforcement enforce'.", enforcement)
}
