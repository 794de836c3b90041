//go:build check

package doctest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	alertRules       = "../../../deploy/prometheus/alerts.yaml"
	alertTests       = "../../../deploy/prometheus/alerts_test.yaml"
	grafanaDashboard = "../../../deploy/grafana/rlstore.json"
)

func promtool(t *testing.T, stdin string, args ...string) {
	t.Helper()
	testutil.NeedProgram(t, "promtool")
	cmd := exec.Command("promtool", args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", args, err, out)
	}
}

func TestEachAlertHasATestAndARunbook(t *testing.T) {
	tests, runbooks := testutil.ReadFile(t, alertTests), testutil.ReadFile(t, "../../../docs/runbooks.md")
	for _, rule := range strings.Split(testutil.ReadFile(t, alertRules), "- alert: ")[1:] {
		name, _, _ := strings.Cut(rule, "\n")
		if !strings.Contains(tests, "- alertname: "+name+"\n") {
			t.Errorf("%s has no test", name)
		}
		testutil.Contains(t, "the link of "+name, rule, "/runbooks.md#"+strings.ToLower(name)+"\n")
		if !strings.Contains(runbooks, "## "+name+"\n") {
			t.Errorf("%s has no runbook", name)
		}
	}
	promtool(t, "", "test", "rules", alertTests)
}

// This relies on the metrics page, which TestReferenceHasEveryMetric keeps accurate.
func TestAlertsAndDashboardUseMetricsThatExist(t *testing.T) {
	exists := map[string]bool{}
	for _, row := range TableRows(t, metricsPage, "Metric") {
		name := row.Code(0)[0]
		if strings.HasPrefix(strings.ToLower(row[1]), "histogram") {
			name += "_bucket"
		}
		exists[name] = true
	}
	for _, file := range []string{alertRules, grafanaDashboard} {
		for _, name := range regexp.MustCompile(`rlstore_\w+`).FindAllString(testutil.ReadFile(t, file), -1) {
			if !exists[name] {
				t.Errorf("%s uses %s, which doesn't exist", file, name)
			}
		}
	}
}

func TestDashboardQueriesAreValid(t *testing.T) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	testutil.Must(t, json.Unmarshal([]byte(testutil.ReadFile(t, grafanaDashboard)), &dashboard))
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, p := range dashboard.Panels {
		for j, target := range p.Targets {
			query := strings.ReplaceAll(target.Expr, "$__rate_interval", "1m")
			rules += fmt.Sprintf("  - {record: query_%d_%d, expr: %q}\n", i, j, query)
		}
	}
	file := filepath.Join(t.TempDir(), "rules.yaml")
	testutil.Must(t, os.WriteFile(file, []byte(rules), 0o600))
	promtool(t, "", "check", "rules", file)
}
