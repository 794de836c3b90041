package lint

import (
	"strings"
	"testing"
)

// A number doesn't say which rule it stands for, so nobody could tell what the next format must look at.
func TestOnlyTheTableOfFormatsKnowsTheirNumbers(t *testing.T) {
	const format = `\b(?:\w*[fF]ormat|active)(?:\(\))?`
	const comparison = `(?m)^.*(` + format + ` (?:[<>]=?|[=!]=) [1-9]|\b[1-9] (?:[<>]=?|[=!]=) [\w.]*` + format + `)\b`
	allowed := 0
	for file, code := range readFiles(t, ".go") {
		// The oracle and the random logs must not share the table, or they would repeat its mistakes.
		isExempt := strings.HasPrefix(file, "cluster-test/") || strings.HasSuffix(file, "_test.go")
		for _, found := range findAll(comparison, code) {
			if isExempt {
				allowed++
			} else {
				t.Errorf("%s has %q; ask for a rule of internal/wire/formats instead", file, found)
			}
		}
	}
	if allowed == 0 {
		t.Error("the pattern matches nothing, even in the oracle")
	}
}
