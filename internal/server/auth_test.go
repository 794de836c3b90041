package server

import (
	"encoding/json"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/testutil"
)

// A token is in the response that creates it, and nowhere else: not in another response, a metric,
// the log, the audit log or the data directory.
func TestATokenIsShownOnlyOnce(t *testing.T) {
	const root = "rls_theRootTokenOfATest"
	dir := t.TempDir()
	rootFile := filepath.Join(dir, "root")
	testutil.Must(t, os.WriteFile(rootFile, []byte(root+"\n"), 0o600))
	log, err := os.Create(filepath.Join(dir, "log"))
	testutil.Must(t, err)
	defer log.Close()
	s, stop := start(t, Config{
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
			_, body := send(t, s, r.Method, path, token, `{"name":"ci","role":"admin","limits":[{"rate":1,"per":"1s"}]}`)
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
	if audit, err := os.ReadFile(filepath.Join(dir, "audit.log")); err != nil || !strings.Contains(string(audit), `"by":"root token"`) {
		t.Errorf("the audit log contains %s, error %v; want a line by the root token", audit, err)
	}
}
