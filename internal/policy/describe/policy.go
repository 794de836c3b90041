package describe

import (
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Limits describes limits in one line.
func Limits(limits []api.Limit) string {
	var list []string
	for _, l := range limits {
		var text string
		switch t := wire.TraitsOf(l); {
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

// Blocks describes the durations of block_for, such as "1m, then 15m".
func Blocks(durations []api.Duration) string {
	var list []string
	for _, d := range durations {
		list = append(list, d.String())
	}
	return strings.Join(list, ", then ")
}

// EnforcementWarning warns that the whole cluster denies nothing.
func EnforcementWarning(enforcement string) string {
	return fmt.Sprintf("Enforcement is %s for the whole cluster: no take is denied. "+
		"To resume enforcement, run 'rlstore cluster enforcement enforce'.", enforcement)
}
