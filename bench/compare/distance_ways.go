package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/bench/compare/openloop"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// way is a way into a store, and a value of -only for the distance measurement.
type way struct {
	name
	title string
	// prepare returns the command of a caller, which then gets an address and a policy as further arguments.
	prepare func(context.Context, distantStore) (command []string, _ error)
	addr    func(nodes []doors, leader int) string
	envoy   bool // it needs nodes that serve Envoy
}

var ways = []way{
	{name: "go", title: "Go client", prepare: goCaller, addr: leaderURL},
	{name: "json", title: "JSON at the leader", prepare: ownCaller("json"), addr: leaderHTTP},
	{name: "follower", title: "JSON at a follower", prepare: ownCaller("json"), addr: followerHTTP},
	{name: "resp", title: "the Redis port at the leader", prepare: ownCaller("resp"), addr: leaderRedis},
	{name: "envoy", title: "Envoy's service at the leader", prepare: ownCaller("envoy"), addr: leaderGRPC, envoy: true},
	{name: "node", title: "Node.js client", prepare: nodeCaller, addr: leaderURL},
	{name: "asyncio", title: "Python client, asyncio", prepare: pythonCaller("asyncio"), addr: leaderURL},
	{name: "threads", title: "Python client, threads", prepare: pythonCaller("threads"), addr: leaderURL},
}

// redisWays are the ways into Redis. All others are compared with the fastest of them.
var redisWays = []way{
	{name: "lua", title: "Lua and WAIT 1", prepare: ownCaller("lua"), addr: leaderRedis},
	{name: "increx", title: "INCREX and WAIT 1", prepare: ownCaller("increx"), addr: leaderRedis},
	{name: "auto", title: "the same with AutoPipeline", prepare: ownCaller("auto"), addr: leaderRedis},
}

func leaderURL(nodes []doors, leader int) string    { return "http://" + nodes[leader].http }
func leaderHTTP(nodes []doors, leader int) string   { return nodes[leader].http }
func followerHTTP(nodes []doors, leader int) string { return nodes[(leader+1)%len(nodes)].http }
func leaderRedis(nodes []doors, leader int) string  { return nodes[leader].redis }
func leaderGRPC(nodes []doors, leader int) string   { return nodes[leader].grpc }

// The sources of the callers that use a client. They are copied into the source of the release.
const (
	goCallerPackage  = "bench/compare/gocaller"
	goClientsPackage = "bench/compare/goclients"
	nodeScript       = "sdk/node/bench/distance.mjs"
	pythonScript     = "sdk/python/bench/distance.py"
)

var callerSources = []string{
	goCallerPackage + "/main.go", goClientsPackage + "/main.go", "bench/compare/openloop/openloop.go",
	nodeScript, pythonScript,
}

func goCaller(ctx context.Context, store distantStore) ([]string, error) {
	program, err := buildCaller(ctx, store, goCallerPackage)
	return []string{program}, err
}

// buildCaller builds a package with the store's own Go client.
func buildCaller(ctx context.Context, store distantStore, pkg string) (program string, _ error) {
	dir, err := store.source(ctx)
	if err != nil {
		return "", err
	}
	program = filepath.Join(dir, "bin", filepath.Base(pkg))
	_, err = output(ctx, "go", "build", "-C", dir, "-buildvcs=false", "-o", program, "./"+pkg)
	return program, err
}

func nodeCaller(ctx context.Context, store distantStore) ([]string, error) {
	dir, err := store.source(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := output(ctx, "node", "--version"); err != nil {
		return nil, err
	}
	command := []string{"node", filepath.Join(dir, nodeScript)}
	pkg := filepath.Join(dir, "sdk", "node")
	if isCompiled(pkg) {
		return command, nil
	}
	modules, err := filepath.Abs("sdk/node/node_modules") // the release borrows our TypeScript
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(modules); err != nil {
		return nil, fmt.Errorf("this needs TypeScript; run 'npm ci' in sdk/node: %w", err)
	}
	_, err = output(ctx, "env", "NODE_PATH="+modules, "node", filepath.Join(pkg, "build.mjs"))
	return command, err
}

// isCompiled reports whether each source file of the Node.js package is older than its compiled form.
func isCompiled(pkg string) bool {
	sources, _ := filepath.Glob(filepath.Join(pkg, "src", "*.ts"))
	inFolders, _ := filepath.Glob(filepath.Join(pkg, "src", "*", "*.ts"))
	for _, file := range append(sources, inFolders...) {
		module := strings.TrimSuffix(strings.TrimPrefix(file, filepath.Join(pkg, "src")), ".ts")
		source, errSource := os.Stat(file)
		compiled, errCompiled := os.Stat(filepath.Join(pkg, "dist", module+".js"))
		if errSource != nil || errCompiled != nil {
			return false
		}
		if compiled.ModTime().Before(source.ModTime()) {
			return false
		}
	}
	return true
}

func pythonCaller(style string) func(context.Context, distantStore) ([]string, error) {
	return func(ctx context.Context, store distantStore) ([]string, error) {
		dir, err := store.source(ctx)
		if err != nil {
			return nil, err
		}
		path := "PYTHONPATH=" + filepath.Join(dir, "sdk", "python", "src")
		python := cmp.Or(os.Getenv("PYTHON"), "python3")
		if _, err := output(ctx, "env", path, python, "-c", "import rlstore"); err != nil {
			return nil, fmt.Errorf("this needs Python with h11; PYTHON names its program: %w", err)
		}
		return []string{"env", path, python, filepath.Join(dir, pythonScript), style}, nil
	}
}

// ownCaller is for the protocols that need no client of ours. This program speaks them, in [runCaller].
func ownCaller(protocol string) func(context.Context, distantStore) ([]string, error) {
	return func(context.Context, distantStore) ([]string, error) {
		return []string{self(), "-call", protocol}, nil
	}
}

// runCaller is a caller process. Its arguments are an address and a policy.
func runCaller(protocol string, args []string) error {
	if len(args) != 2 {
		return errors.New("-call needs an address and a policy")
	}
	take, err := dialProtocol(protocol, args[0], args[1])
	if err != nil {
		return err
	}
	return openloop.Run(os.Stdin, os.Stdout, take)
}

// dialProtocol returns takes that don't wait for each other: each has a connection to itself, or a stream of gRPC.
// Only those of "auto" share pipelines.
func dialProtocol(protocol, addr, policy string) (openloop.Take, error) {
	switch protocol {
	case "json":
		node := send.HTTP{Client: process.HTTPClient, Addr: addr, Timeout: callTimeout}
		return func(ctx context.Context, key string) (bool, error) {
			var d api.Decision
			err := node.Call(ctx, "POST", "/v1/take", api.TakeRequest{Policy: policy, Key: key}, &d)
			return d.Allowed && d.Source == "store", err
		}, nil
	case "resp":
		return redisTake(&redisStore{addr: addr}, policy), nil
	case "lua":
		s, err := dialRedis(addr)
		if err != nil {
			return nil, err
		}
		s.replicated = true
		return redisTake(s, policy), nil
	case "increx":
		return redisTake(&redisStore{addr: addr, increx: true, replicated: true}, policy), nil
	case "auto":
		const inFlight = 8 // WAIT blocks its connection for a round trip, so one would make takes queue
		s := &redisStore{addr: addr, increx: true, replicated: true}
		take, _, err := s.autoPipelined(inFlight)
		return openloop.Take(take), err
	case "envoy":
		conn, err := security{}.dialEnvoy(addr)
		return openloop.Take(envoyTake(conn)), err
	}
	return nil, fmt.Errorf("-call has the unknown protocol %q", protocol)
}

func redisTake(s *redisStore, policy string) openloop.Take {
	return func(ctx context.Context, key string) (bool, error) {
		d, err := s.Take(ctx, policy, key, 1)
		return d.Allowed, err
	}
}
