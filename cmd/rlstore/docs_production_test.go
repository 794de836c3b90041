//go:build check && unix

package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// operatorsPages are in the order in which a team reads them.
const operatorsPages = "README.md+docs/production.md+docs/security.md+docs/backups.md+" +
	"docs/operate.md+docs/practice.md+docs/runbooks.md+docs/upgrade.md+docs/grow.md"

// productionExports begins the block of production.md that first needs its cluster.
const productionExports = "export RLSTORE_ENDPOINTS=https://10.0.0.1:8101"

var exportCommand = regexp.MustCompile(`(?m)^export .*\n`)

// productionFunctions stand in for the machines of production.md, which keep running during all later pages.
// check_page ends the shell if a page has changed that cluster, or has left something behind for the next page.
const productionFunctions = `
machines=$(mktemp -d)
start_machine() {
	rlstore serve --config rlstore.yaml --node-id $1 --http-addr $2 --raft-addr $3 --data-dir "$machines/$1" \
		--certs-dir certs/$1 --root-token-file root-token --backup-to "$machines/backups" \
		--audit-log "$machines/$1.audit" 2>"$machines/$1.log" &
	disown
}
start_production() {
	kill $(cat n?.pid); wait $(cat n?.pid) # as the README says
	export RLSTORE_TIMEOUT=30s # for a busy machine
	start_machine n1 10.0.0.1:8101 10.0.0.1:9101
	start_machine n2 10.0.0.2:8101 10.0.0.2:9101
	start_machine n3 10.0.0.3:8101 10.0.0.3:9101
}
lasting_state() {
	pwd; umask; jobs -r
	cksum root-token *.token certs/*/*
	grep -hv finalize "$machines"/*.audit # only upgrade.md is meant for the real cluster
}
check_page() {
	[ -f "$machines/before" ] || lasting_state >"$machines/before"
	lasting_state >"$machines/after"
	diff "$machines/before" "$machines/after" || { echo "the last page must not change this"; exit 1; }
}
`

// onLoopback replaces the addresses of production.md. It uses only 127.0.0.1, because macOS has no other.
func onLoopback(t *testing.T, script string) string {
	first := freePorts(t)
	var pairs []string
	for i := range 3 {
		host := fmt.Sprint("10.0.0.", i+1)
		pairs = append(pairs,
			host+":8101", fmt.Sprint("127.0.0.1:", first+i),
			host+":9101", fmt.Sprint("127.0.0.1:", first+3+i),
			host, "127.0.0.1")
	}
	return strings.NewReplacer(pairs...).Replace(script)
}

// The operator's shell has the variables of production.md. Any other page that sets one must first leave that shell.
func TestNoGuideTakesOverTheOperatorsVariables(t *testing.T) {
	setsVariable := regexp.MustCompile(`(?m)^(export|unset) .*\bRLSTORE_.*`)
	pages, err := filepath.Glob("../../docs/*.md")
	testutil.Must(t, err)
	for _, page := range pages {
		before, _, _ := strings.Cut(testutil.ReadFile(t, page), "a new terminal")
		if line := setsVariable.FindString(before); line != "" && filepath.Base(page) != "production.md" {
			t.Errorf("%s runs this before it asks for a new terminal: %s", page, line)
		}
	}
}
