package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
)

// constant is an answer of typical length.
const constant = `{"allowed":true,"policy":"bench","key":"bench:key:0000000042","limit":2000000000,` +
	`"remaining":1999999999,"retry_after_ms":0,"reset_after_ms":60000,"mode":"strict","source":"store",` +
	`"policy_revision":7,"commit":{"shard":3,"index":884213,"offset":17,"time_ns":93200000000},` +
	`"wait_ms":0,"shadowed":false,"duplicate":false}`

// serveBare parses each take and always returns the same answer. This is the upper limit for POST /v1/take.
func serveBare(addr string) error {
	return http.ListenAndServe(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		var take api.TakeRequest
		if err == nil {
			err = json.Unmarshal(body, &take)
		}
		if err != nil || take.Key == "" {
			http.Error(w, "not a take", http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", api.MediaJSON)
		_, _ = io.WriteString(w, constant)
	}))
}

// bare measures serveBare in another process.
func (r *run) bare(ctx context.Context) error {
	addr := process.FreeAddr()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := r.start(self, "-serve-bare", addr); err != nil {
		return err
	}
	if err := eventually(ctx, "the bare handler", func() bool { return listens(addr) }); err != nil {
		return err
	}
	return r.wrk(ctx, "bare", "http://"+addr+"/v1/take", jsonTake)
}

// edge measures an edge in front of three nodes.
func (r *run) edge(ctx context.Context) error {
	urls, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	if err := r.putPolicy(ctx, urls, "busy", "leased", burst/2); err != nil {
		return err
	}
	addr := process.FreeAddr()
	if err := r.start(r.rlstore, "edge", "--endpoints", strings.Join(urls, ","), "--http-addr", addr); err != nil {
		return err
	}
	if err := eventually(ctx, "the edge", func() bool { return listens(addr) }); err != nil {
		return err
	}
	return r.wrk(ctx, "edge json", "http://"+addr+"/v1/take", busyTake)
}

func listens(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	return err == nil && conn.Close() == nil
}

// Lua expressions for the request of key number i.
const (
	jsonTake = `wrk.format("POST", nil, with{["Content-Type"] = "application/json"},
      string.format('{"policy":"` + mainPolicy + `","key":"bench:key:%010d"}', i - 1))`
	busyTake = `wrk.format("POST", nil, with{["Content-Type"] = "application/json"},
      string.format('{"policy":"busy","key":"bench:key:%010d"}', i % 100))`
	proxyCheck = `wrk.format("GET", nil,
      with{["X-Forwarded-For"] = string.format("10.%d.%d.%d", i / 65536, i / 256 % 256, i % 256)})`
)

// wrkScript prepares all requests in advance, so that wrk needs little processor time.
const wrkScript = `
local requests, at = {}, 0
local function with(headers) -- adds those of the command line
  for name, value in pairs(wrk.headers) do headers[name] = value end
  return headers
end
function init(args)
  for i = 1, tonumber(args[1]) do
    requests[i] = REQUEST
  end
end
function request()
  at = at % #requests + 1
  return requests[at]
end
`

var (
	wrkRate = regexp.MustCompile(`Requests/sec:\s*([0-9.]+)`)
	wrkBad  = regexp.MustCompile(`Non-2xx or 3xx responses: \d+|Socket errors: .*`)
)

// wrk sends one kind of request to a URL.
func (r *run) wrk(ctx context.Context, name, url, request string, flags ...string) error {
	script := filepath.Join(r.lab.dir, "takes.lua")
	if err := os.WriteFile(script, []byte(strings.Replace(wrkScript, "REQUEST", request, 1)), 0o600); err != nil {
		return err
	}
	defer r.profile(ctx, name)()
	warmUp := max(time.Second, r.duration/5)
	for i, d := range []time.Duration{warmUp, max(time.Second, r.duration)} { // wrk knows whole seconds
		out, err := output(ctx, "wrk", append(flags, "-t", "2", "-c", strconv.Itoa(callers),
			"-d", fmt.Sprintf("%.0fs", d.Seconds()), "-s", script, url, "--", strconv.Itoa(r.keys))...)
		if err != nil {
			return err
		}
		m := wrkRate.FindStringSubmatch(out)
		if bad := wrkBad.FindString(out); bad != "" || m == nil {
			return fmt.Errorf("wrk: %s\n%s", bad, out)
		}
		rate, err := strconv.ParseFloat(m[1], 64)
		if err != nil {
			return err
		}
		if i == 1 {
			r.figures.add(name, rate)
			log.Printf("  %s: %.0f /s", name, rate)
		}
	}
	return nil
}
