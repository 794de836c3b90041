package lint

import (
	"slices"
	"strings"
	"testing"
)

// A comparison that doesn't know a new algorithm still compiles, and gives a wrong answer.
func TestOnlyTheArithmeticComparesAlgorithms(t *testing.T) {
	const comparison = `(?m)^.*((?:==|!=|case) (?:wire\.|api\.Algorithm)` +
		`(?:TokenBucket|FixedWindow|SlidingWindow|Concurrency))\b`
	// The tests have their own arithmetic, and Envoy's rules have their own list of algorithms. Data with layout 2
	// can't have a new algorithm.
	exempt := []string{"fsm/algorithm/", "cluster-test/", "server/envoy/rules/", "raftnode/layout2/"}
	allowed := 0
	for file, code := range readFiles(t, ".go") {
		isExempt := slices.ContainsFunc(exempt, func(dir string) bool { return strings.HasPrefix(file, dir) })
		for _, found := range findAll(comparison, code) {
			if isExempt || strings.HasSuffix(file, "_test.go") {
				allowed++
			} else {
				t.Errorf("%s has %q; ask for a property in wire.Algorithms instead", file, found)
			}
		}
	}
	if allowed == 0 {
		t.Error("the pattern matches nothing, even in fsm/algorithm")
	}
}
