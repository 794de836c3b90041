package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// These tests need failures that a real node can't produce on demand.

// runUsage runs a command against a server whose /v1/usage is handle.
func runUsage(t *testing.T, command, stdin string, handle http.HandlerFunc) (code int, stdout, stderr string) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/usage" {
			handle(w, r)
		} else {
			io.WriteString(w, `{"node_id":"n1"}`)
		}
	}))
	t.Cleanup(s.Close)
	a, out, messages := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": s.URL, "RLSTORE_TIMEOUT": "2m"})
	a.Stdin = strings.NewReader(stdin)
	code = a.Run(newRoot(a), strings.Fields(command))
	return code, out.String(), messages.String()
}

func TestUsageListPrintsNothingOfADownloadThatBrokeOff(t *testing.T) {
	code, stdout, _ := runUsage(t, "usage list api -o csv", "", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", api.MediaCSV)
		io.WriteString(w, "key,used\na,1\n")
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	})
	testutil.Equal(t, "exit code", code, cli.ExitUnavailable)
	testutil.Equal(t, "output", stdout, "")
}

// Each case has three batches, and the second one fails.
func TestUsageImportSaysWhatItDid(t *testing.T) {
	file := []string{"key,used"}
	for i := range 2*api.MaxBatch + 1 {
		file = append(file, fmt.Sprint("k", i, ",1"))
	}
	unknown := api.NewProblem(api.NoLeader, "no answer")
	unknown.Outcome = api.Unknown
	for name, c := range map[string]struct {
		dryRun        bool
		problem       *api.Problem // of one row; if nil, the connection breaks
		code, imports int
		want          []string
	}{
		"invalid row": {true, api.NewProblem(api.InvalidRequest, "no such limit"), cli.ExitFailed, 0, []string{
			"checked 20001 of 20001 rows", "line 10007: no such limit", "nothing was changed",
		}},
		"failed row": {false, api.NewProblem(api.NoLeader, "no leader"), cli.ExitFailed, 2, []string{
			"line 10007: no leader", "Imported 19999 of 20001 rows. No row from line 20002 on",
		}},
		"unknown row": {false, unknown, cli.ExitUnknown, 2, []string{
			"line 10007: no answer (the row may have been imported)", "Imported 19999 of",
		}},
		"lost answer": {false, nil, cli.ExitUnknown, 1, []string{
			"lines 10002 to 20001 may or may not", "Imported 10000 of 20001 rows. No row from line 20002 on",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var imports atomic.Int32
			var hasBroken atomic.Bool
			handle := func(w http.ResponseWriter, r *http.Request) {
				var in api.UsageImport
				json.NewDecoder(r.Body).Decode(&in)
				result := api.UsageImportResult{Imported: len(in.Usage)}
				if in.DryRun == c.dryRun && in.Usage[0].Key == "k10000" {
					if c.problem == nil && !hasBroken.Swap(true) {
						panic(http.ErrAbortHandler)
					}
					if c.problem == nil { // this ends the retries, and says nothing about the first attempt
						w.Header().Set("Content-Type", api.MediaProblem)
						w.WriteHeader(http.StatusForbidden)
						json.NewEncoder(w).Encode(api.NewProblem(api.Forbidden, "the token was revoked"))
						return
					}
					result.Imported, result.Errors = len(in.Usage)-1, []api.UsageRowError{{Index: 5, Error: c.problem}}
				}
				if !in.DryRun {
					imports.Add(1)
				}
				json.NewEncoder(w).Encode(result)
			}
			code, stdout, stderr := runUsage(t, "usage import api -f - --yes", strings.Join(file, "\n"), handle)
			testutil.Equal(t, "exit code", code, c.code)
			testutil.Equal(t, "output", stdout, "")
			testutil.Equal(t, "answered imports", int(imports.Load()), c.imports)
			for _, want := range c.want {
				if !strings.Contains(stderr, want) {
					t.Errorf("missing %q in:\n%s", want, stderr)
				}
			}
		})
	}
}

func TestUsageImportSplitsLongKeysIntoBodiesThatANodeAccepts(t *testing.T) {
	var file strings.Builder
	file.WriteString("key,used\n")
	for i := range 1500 {
		fmt.Fprintf(&file, "%s%d,1\n", strings.Repeat("<", 500), i)
	}
	code, _, _ := runUsage(t, "usage import api -f - -y", file.String(), func(w http.ResponseWriter, r *http.Request) {
		if n, _ := io.Copy(io.Discard, r.Body); n > api.MaxBody {
			t.Errorf("a body has %d bytes", n)
		}
		io.WriteString(w, "{}")
	})
	testutil.Equal(t, "exit code", code, cli.ExitOK)
}
