package main

import (
	"bufio"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// applyOnTerminal runs apply --prune, calls meanwhile while it waits for confirmation, and then answers.
func (r *policyRepo) applyOnTerminal(answer string, meanwhile func()) (code int, messages string) {
	user, terminal := testutil.OpenTerminal(r.t)
	a, _, _ := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": r.url, "RLSTORE_TIMEOUT": "1m"})
	a.Stdin, a.Stderr = terminal, terminal
	done := make(chan int, 1)
	go func() {
		done <- a.Run(newRoot(a), r.args("apply --prune --all"))
		fmt.Fprint(terminal, "\x00")
	}()
	screen := bufio.NewReader(user)
	for !strings.HasSuffix(messages, "[y/N] ") {
		b, err := screen.ReadByte()
		if err != nil || b == 0 {
			r.t.Fatalf("apply didn't ask: %s", messages)
		}
		messages += string(b)
	}
	meanwhile()
	fmt.Fprintln(user, answer)
	rest, _ := screen.ReadString(0)
	return <-done, messages + rest
}

func TestApplyKeepsEditsMadeWhileItWaitsForConfirmation(t *testing.T) {
	t.Parallel()
	newRepo := func(t *testing.T) *policyRepo {
		r := newPolicyRepo(t,
			policyWithRate("listed", 1)+"overrides: [{key: k, action: allow}, {key: gone, action: allow}]\n---\n"+
				policyWithRate("plain", 1)+"---\n"+policyWithRate("same", 1)+"---\n"+policyWithRate("stray", 1),
			map[string]string{
				"listed.yaml": policyWithRate("listed", 2) + "overrides: [{key: k, action: allow, reason: r}]",
				"new.yaml":    policyWithRate("new", 2),
				"plain.yaml":  policyWithRate("plain", 2),
				"same.yaml":   policyWithRate("same", 1),
			})
		r.mustDeny("listed", api.OverrideID{Key: "brief"}, time.Minute)
		return r
	}
	// What someone edits, as a key of the state, and whether that stops apply.
	for edited, stops := range map[string]bool{
		"listed": true, "new": true, "plain": true, "same": false, "stray": true,
		"listed k": true, "listed gone": true, "listed added": true, "stray added": true, "plain added": false,
	} {
		t.Run(edited, func(t *testing.T) {
			r := newRepo(t)
			var theirs string
			name, key, isOverride := strings.Cut(edited, " ")
			code, messages := r.applyOnTerminal("y", func() {
				if isOverride {
					r.mustDeny(name, api.OverrideID{Key: key}, 0)
				} else {
					_, err := r.client.PutPolicyYAML(t.Context(), name, []byte(policyWithRate(name, 77)))
					testutil.Must(t, err)
				}
				theirs = r.state()[edited]
			})
			testutil.Equal(t, "their edit", r.state()[edited], theirs)
			testutil.Equal(t, "apply stopped: "+messages, code == cli.ExitFailed, stops)
			testutil.Equal(t, "stray is kept", r.state()["stray"] != "", stops)
			why := "policy " + name + ": someone changed it"
			if edited == "stray added" { // the node looks for hazards before it compares revisions
				why = "deleting policy stray would also delete the override added"
			}
			if stops {
				testutil.Contains(t, "messages", messages, why, "not applied: delete policy stray")
			}
		})
	}
	t.Run("an override expires", func(t *testing.T) {
		r := newRepo(t)
		code, messages := r.applyOnTerminal("y", func() { r.store.Advance(time.Hour) })
		testutil.Equal(t, "exit code after "+messages, code, cli.ExitOK)
		r.mustRun(cli.ExitOK, "diff --prune --all")
	})
	t.Run("the user declines", func(t *testing.T) {
		r := newRepo(t)
		before := r.state()
		code, _ := r.applyOnTerminal("n", func() {})
		testutil.Equal(t, "exit code", code, cli.ExitFailed)
		testutil.Equal(t, "unchanged", maps.Equal(r.state(), before), true)
	})
}
