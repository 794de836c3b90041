package envoy

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// env reads variables and collects their errors. An empty variable counts as not set.
type env struct {
	get  func(string) string
	errs []error
}

func (e *env) failf(format string, args ...any) { e.errs = append(e.errs, fmt.Errorf(format, args...)) }

// parseVar converts the variable name, or fallback if it is not set. want describes a valid value for the error.
func parseVar[T any](e *env, name, fallback, want string, convert func(string) (T, error)) T {
	v, err := convert(e.text(name, fallback))
	if err != nil {
		e.failf("%s: %q is not %s", name, e.get(name), want)
	}
	return v
}

func (e *env) text(name, fallback string) string { return cmp.Or(e.get(name), fallback) }

func (e *env) bool(name string, fallback bool) bool {
	return parseVar(e, name, strconv.FormatBool(fallback), "true or false", strconv.ParseBool)
}

func (e *env) int(name, fallback string) int {
	return parseVar(e, name, fallback, "a whole number", strconv.Atoi)
}

func (e *env) float(name, fallback string) float64 {
	return parseVar(e, name, fallback, "a number", func(s string) (float64, error) { return strconv.ParseFloat(s, 64) })
}

func (e *env) duration(name, fallback string) time.Duration {
	return parseVar(e, name, fallback, "a duration such as 10s", time.ParseDuration)
}

// addr reads the variables HOST and PORT with a prefix.
func (e *env) addr(prefix, host, port string) string {
	return net.JoinHostPort(e.text(prefix+"HOST", host), strconv.Itoa(e.int(prefix+"PORT", port)))
}

func (e *env) list(name string) []string {
	return strings.FieldsFunc(e.get(name), func(r rune) bool { return r == ',' })
}

func (e *env) pairs(name, separator string) map[string]string {
	pairs := map[string]string{}
	for _, pair := range e.list(name) {
		key, value, ok := strings.Cut(pair, separator)
		pairs[key] = value
		if !ok {
			e.failf("%s: each item must look like key%svalue", name, separator)
		}
	}
	return pairs
}

var (
	// Newer versions of envoyproxy/ratelimit keep adding settings for windows, with names of this pattern.
	windowPattern  = regexp.MustCompile(`(^|_)RATE_LIMIT(_|$)|^USE_CALENDAR_`)
	windowSettings = []string{"USE_CALENDAR_MONTH_RATE_LIMIT", "WEEK_RATE_LIMIT_RESET_DAY"} // those that we read
	// Kubernetes sets variables for each service, and users name their mogrifiers.
	otherVariable = regexp.MustCompile(`_SERVICE_(HOST|PORT)|_PORT(_\d|$)|^DOG_STATSD_MOGRIFIER_`)
)

// ignoredVariables returns [Settings.Warnings] for the variables of this process. Their values may be secret.
func ignoredVariables(e *env) (warnings []string) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		isExpected := slices.Contains(windowSettings, name) || otherVariable.MatchString(name)
		isSetting := windowPattern.MatchString(name) || name == "EXPIRATION_JITTER_MAX_SECONDS"
		if isSetting && !isExpected && e.get(name) != "" {
			warnings = append(warnings, name+" is set, but has no effect in rlstore")
		}
	}
	return warnings
}
