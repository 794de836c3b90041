package describe

import (
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// Limit says what a limit allows, without its name.
func Limit(l api.Limit) string {
	switch l.Algorithm {
	case api.AlgorithmTokenBucket:
		return fmt.Sprintf("%s per %s, burst %d", Amounts(l.Unit, l.Rate), l.Per, l.Burst)
	case api.AlgorithmConcurrency:
		return fmt.Sprintf("%d at a time", l.Max)
	}
	return fmt.Sprintf("%s per %s, %s", Amounts(l.Unit, l.Rate), l.Per, l.Algorithm)
}

// Limits describes limits in one line, with their names.
func Limits(limits []api.Limit) string {
	var list []string
	for _, l := range limits {
		list = append(list, l.Name+": "+Limit(l))
	}
	return strings.Join(list, "; ")
}

// EnforcementWarning warns that the whole cluster denies nothing.
func EnforcementWarning(enforcement string) string {
	return fmt.Sprintf("Enforcement is %s for the whole cluster: no take is denied. "+
		"To resume enforcement, run 'rlstore cluster enforcement enforce'.", enforcement)
}
