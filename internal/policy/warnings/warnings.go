// Package warnings detects policy and override edits that are valid but may not do what their author expects. The HTTP
// API, the CLI and the dashboard all use it. Edits that are almost certainly mistakes belong in package hazards instead.
// It performs no I/O and needs only the overrides that an edit affects.
package warnings

import (
	"cmp"
	"fmt"
)

// Warning says what may go wrong, and what to do.
type Warning struct {
	Problem string
	Remedy  string // in the terms of the API; may be ""

	kind      string // is the same for all warnings of one rule
	withFlags string // all of it for the command line, if that differs
}

func warn(format string, args ...any) Warning {
	return Warning{Problem: fmt.Sprintf(format, args...), kind: format}
}

// Varied moves the first warning of each kind to the front, so that a common mistake doesn't hide a rare one.
func Varied(list []Warning) []Warning {
	var firsts, others []Warning
	seen := map[string]bool{}
	for _, w := range list {
		if seen[w.kind] {
			others = append(others, w)
		} else {
			firsts = append(firsts, w)
		}
		seen[w.kind] = true
	}
	return append(firsts, others...)
}

func (w Warning) remedy(format string, args ...any) Warning {
	w.Remedy = fmt.Sprintf(format, args...)
	return w
}

// command gives the command line another remedy.
func (w Warning) command(format string, args ...any) Warning {
	w.withFlags = w.Problem + "; " + fmt.Sprintf(format, args...)
	return w
}

// about puts a subject such as "policy api" in front.
func (w Warning) about(subject string) Warning {
	w.Problem = subject + ": " + w.Problem
	return w
}

// String returns the warning for a caller of the API.
func (w Warning) String() string {
	if w.Remedy == "" {
		return w.Problem
	}
	return w.Problem + "; " + w.Remedy
}

// ForCommandLine is like String, but may name flags and commands.
func (w Warning) ForCommandLine() string { return cmp.Or(w.withFlags, w.String()) }
