package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Lua expressions for the request of key number i.
const (
	jsonTake = `wrk.format("POST", nil, with{["Content-Type"] = "application/json"},
      string.format('{"policy":"` + mainPolicy + `","key":"bench:key:%010d"}', i - 1))`
	proxyCheck = `wrk.format("GET", nil,
      with{["X-Forwarded-For"] = string.format("10.%d.%d.%d", i / 65536, i / 256 % 256, i % 256)})`
)

// wrkScript must start quickly. wrk's first thread already sends while the second one runs init, and those requests
// count although that time doesn't.
const wrkScript = `
local keys, i = 0, 0
local function with(headers) -- adds those of the command line
  for name, value in pairs(wrk.headers) do headers[name] = value end
  return headers
end
function init(args)
  keys = tonumber(args[1])
end
function request()
  i = i % keys + 1
  return REQUEST
end
`

var (
	wrkRate = regexp.MustCompile(`Requests/sec:\s*([1-9][0-9.]*)`) // 0 is a failure
	wrkBad  = regexp.MustCompile(`Non-2xx or 3xx responses: \d+|Socket errors: .*`)
)

// wrk sends one kind of request to a URL.
func (r *run) wrk(ctx context.Context, name, url, request string, flags ...string) error {
	script := filepath.Join(r.lab.dir, "takes.lua")
	if err := os.WriteFile(script, []byte(strings.Replace(wrkScript, "REQUEST", request, 1)), 0o600); err != nil {
		return err
	}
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
