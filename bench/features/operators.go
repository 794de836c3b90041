package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
)

var commands = [][2]string{
	{"start", "version"},
	{"status", "status"},
	{"explain a key", "explain billed {c7}k"},
	{"a key's usage", "usage list billed --key {c7}k"},
	{"a customer's usage", "usage list billed --tag c7"},
	{"a key's credits", "credit list billed {c7}k"},
	{"a key's denials", "denials --key {c7}k"},
	{"reset a key", "reset billed {c7}k --yes"},
	{"set a plan", "policy override set billed {c7}k --plan pro --yes"},
	{"ban a network", "policy override set billed --network 192.0.2.0/24 --action ban --yes"},
	{"show a policy", "policy get billed"},
	{"a policy's history", "policy history billed"},
	{"top keys", "top"},
	{"all: list policies", "policy list"},
	{"all: diff policies", "policy diff -f policies.yaml"},
	{"all: apply policies", "policy apply -f policies.yaml --yes"},
	{"all: list overrides", "policy override list billed"},
	{"all: export overrides", "policy get billed --overrides"},
	{"all: load a block list", "policy override set sliding -f blocks.txt --action ban --yes"},
	{"all: list credits", "credit list billed"},
	{"all: export usage", "usage list billed -o csv"},
	{"all: import usage", "usage import billed -f usage.csv --yes"},
	{"all: save a snapshot", "snapshot save backup.snap --yes"},
	{"all: simulate a log", "simulate -f one.yaml access.log"},
}

var pages = [][2]string{
	{"overview", "/ui/"},
	{"show a policy", "/ui/policies/billed"},
	{"a key's page", "/ui/key?key=%7Bc7%7Dk"},
	{"a customer's page", "/ui/customer?tag=c7"},
	{"search for a key", "/ui/search?contains=c777"},
	{"a key's denials", "/ui/denials?key=%7Bc7%7Dk"},
	{"all: list policies", "/ui/policies"},
	{"all: rank usage", "/ui/usage?policy=billed"},
}

func operatorJobs() (jobs []job) {
	for _, c := range commands {
		jobs = append(jobs, job{c[0], "CLI", func(ctx context.Context, w *world) (int, error) { return 1, w.command(ctx, c[1]) }})
	}
	get := func(path string) func(context.Context, *world) (int, error) {
		return func(ctx context.Context, w *world) (int, error) {
			_, err := send(ctx, http.MethodGet, w.node.URL()+path, "", "", http.StatusOK)
			return 1, err
		}
	}
	for _, p := range pages {
		jobs = append(jobs, job{p[0], "dashboard", get(p[1])})
	}
	return append(jobs, job{"all: scrape", "metrics", get("/metrics")})
}

// command runs the CLI in the world's directory, and discards its output.
func (w *world) command(ctx context.Context, args string) error {
	bin, err := filepath.Abs(w.bin)
	if err != nil {
		return err
	}
	var messages bytes.Buffer
	cmd := exec.CommandContext(ctx, bin, strings.Fields(args)...)
	cmd.Dir, cmd.Env, cmd.Stderr = w.dir, []string{"RLSTORE_ENDPOINTS=" + w.node.URL()}, &messages
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("rlstore %s: %w: %s", args, err, &messages)
	}
	return nil
}
