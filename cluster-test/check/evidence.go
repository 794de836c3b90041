package check

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/internal/test/evidence"
)

const inputFile = "input.json"

// Verify fails the test if [Check] finds a violation. If the test has failed for any reason, or the checker panics, it
// saves the input and all violations as [evidence], which cluster-test/recheck reads.
func Verify(t testing.TB, in Input) {
	t.Helper()
	hasPassed := false
	defer func() {
		if !hasPassed {
			SaveJSON(t, inputFile, in)
		}
	}()
	Check(in).Report(t)
	hasPassed = !t.Failed()
}

// Report fails the test with the first few violations, if there are any, and saves all of them as [evidence].
func (vs Violations) Report(t testing.TB) {
	t.Helper()
	if err := vs.Err(); err != nil {
		t.Error(err)
		evidence.Save(t, "violations.txt", []byte(vs.String()))
	}
}

// SaveJSON saves a value, such as a [History], as [evidence].
func SaveJSON(t testing.TB, name string, value any) {
	t.Helper()
	text, err := json.MarshalIndent(value, "", " ")
	if err != nil {
		t.Errorf("encoding %s: %v", name, err)
		return
	}
	evidence.Save(t, name, text)
}

// Load returns the input that [Verify] has saved in a directory.
func Load(dir string) (in Input, _ error) {
	text, err := os.ReadFile(filepath.Join(dir, inputFile))
	if err != nil {
		return in, err
	}
	if err := json.Unmarshal(text, &in); err != nil {
		return in, fmt.Errorf("reading %s: %w", inputFile, err)
	}
	// JSON has copied the further budgets of each request, which follow it in the history.
	for i, op := range in.History.Ops {
		copy(op.Also, in.History.Ops[i+1:])
	}
	return in, nil
}
