package server

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

// A token is in the response that creates it, and nowhere else: not in another response, a metric,
// the log, the audit log or the data directory.
func TestATokenIsShownOnlyOnce(t *testing.T) {
	t.Parallel()
	const root = "rls_theRootTokenOfATest"
	dir := t.TempDir()
	rootFile := filepath.Join(dir, "root")
	testutil.Must(t, os.WriteFile(rootFile, []byte(root+"\n"), 0o600))
	log, err := os.Create(filepath.Join(dir, "log"))
	testutil.Must(t, err)
	defer log.Close()
	s, stop := start(t, config.Config{
		NodeID: "n1", DataDir: filepath.Join(dir, "data"), BootstrapExpect: 1,
		RootTokenFile: rootFile, AuditLog: filepath.Join(dir, "audit.log"),
		Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	status, body := send(t, s, "POST", "/v1/tokens", root, `{"name":"ci","role":"admin"}`)
	var created api.CreatedToken
	err = json.Unmarshal([]byte(body), &created)
	if err != nil || status != http.StatusCreated || !strings.HasPrefix(created.Secret, api.TokenPrefix) {
		t.Fatalf("got %d %s, want 201 and a secret", status, body)
	}

	secrets := []string{created.Secret[len(api.TokenPrefix):], root}
	wantNoSecret := func(where, text string) {
		t.Helper()
		for _, secret := range secrets {
			if strings.Contains(text, secret) {
				t.Errorf("%s contains the token %s", where, secret)
			}
		}
	}
	for _, token := range []string{created.Secret, root, created.Secret + "x"} {
		for _, r := range httpapi.Routes {
			path := strings.NewReplacer("policies/{name}", "policies/p", "{name}", "ci2", "{id}", "1").Replace(r.Path)
			if r.Name == "events" {
				path += "?follow=false"
			}
			const request = `{"name":"ci","role":"admin","limits":[{"rate":1,"per":"1s"}]}`
			_, body := send(t, s, r.Method, path, token, request)
			wantNoSecret(r.Name, body)
		}
	}
	testutil.Must(t, stop())
	files := 0
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || path == rootFile {
			return err
		}
		b, err := os.ReadFile(path)
		wantNoSecret(path, string(b))
		files++
		return err
	})
	if err != nil || files < 6 {
		t.Errorf("read %d files, error %v; want at least 6", files, err)
	}
	testutil.Contains(t, "the audit log", testutil.ReadFile(t, filepath.Join(dir, "audit.log")), `"by":"root token"`)
}

func TestATenantSeesOnlyItsOwnUnrecordedDenials(t *testing.T) {
	t.Parallel()
	const root = "rls_theRootTokenOfATest"
	rootFile := filepath.Join(t.TempDir(), "root")
	testutil.Must(t, os.WriteFile(rootFile, []byte(root), 0o600))
	s, _ := start(t, config.Config{
		NodeID: "n1", DataDir: t.TempDir(), BootstrapExpect: 1, Shards: 1, RootTokenFile: rootFile,
	})
	call := func(method, path, token, body string, answer any) {
		t.Helper()
		status, text := send(t, s, method, path, token, body)
		if status >= 300 {
			t.Fatalf("%s %s: got %d %s", method, path, status, text)
		}
		testutil.Must(t, json.Unmarshal([]byte(text), answer))
	}
	unrecorded := func(token string) uint64 {
		var list api.DenialList
		testutil.Eventually(t, "the node searches its records in time", func() bool {
			call("GET", "/v1/denials", token, "", &list)
			return len(list.Missing) == 0
		})
		return list.Unrecorded
	}
	var noisy, quiet api.CreatedToken
	call("POST", "/v1/tokens", root, `{"name":"noisy","role":"read","namespaces":["noisy"]}`, &noisy)
	call("POST", "/v1/tokens", root, `{"name":"quiet","role":"read","namespaces":["quiet"]}`, &quiet)
	call("PUT", "/v1/policies/noisy/api", root, `{"limits":[{"rate":1,"per":"24h"}]}`, new(any))
	call("PUT", "/v1/policies/noisy/api/overrides", root, `{"key":"k*","action":"deny"}`, new(any))
	var takes []string
	for key := range 2100 { // more than a policy may record at once, however slow the machine is
		takes = append(takes, fmt.Sprintf(`{"policy":"noisy/api","key":"k%d"}`, key))
	}
	testutil.Eventually(t, "too many keys are denied", func() bool {
		call("POST", "/v1/take/batch", root, `{"requests":[`+strings.Join(takes, ",")+`]}`, new(any))
		return unrecorded(root) > 0
	})
	testutil.Equal(t, "the count for the noisy tenant", unrecorded(noisy.Secret), unrecorded(root))
	testutil.Equal(t, "the count for the quiet tenant", unrecorded(quiet.Secret), 0)
}
