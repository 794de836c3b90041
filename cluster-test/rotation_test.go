//go:build check

package clustertest

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnEdgeFollowsNewCredentialsWithoutARestart(t *testing.T) {
	t.Parallel()
	bin, err := process.Build("cmd/rlstore")
	testutil.Must(t, err)
	dir := t.TempDir()
	write := func(file, text string) { testutil.Must(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600)) }
	for _, ca := range []string{dir + "/old", dir + "/new"} {
		testutil.Must(t, errors.Join(certs.CreateCA(ca), certs.CreateNode(ca, "n1", "rlstore", nil)))
	}
	home := process.NewCluster(bin, dir, 1, "--shards=3", "--allow-inline-limits")
	home[0].TLS = true
	t.Cleanup(home.Kill)
	restartHome := func(ca string) {
		home.Kill()
		home[0].Args = append(home[0].Args, "--certs-dir="+dir+"/"+ca+"/n1")
		testutil.Must(t, home.Start(t.Context()))
	}
	restartHome("old")

	const first, second = "the-first-token-of-the-callers", "the-second-token-of-the-callers"
	write("callers", first)
	write("ca.crt", testutil.ReadFile(t, dir+"/old/ca/ca.crt"))
	edge := process.NewNode(bin, dir, "edge")
	edge.Args = []string{"edge", "--http-addr", edge.HTTP, "--endpoints", home[0].URL(), "--tls-ca", dir + "/ca.crt",
		"--caller-token-file", dir + "/callers", "--certs-dir", dir + "/old/n1"}
	testutil.Must(t, edge.Start())
	t.Cleanup(edge.Proc.Kill)
	await := func(what, token string, status int) {
		testutil.Eventually(t, what, func() bool {
			take := strings.NewReader(`{"key":"k","limits":[{"rate":1,"per":"1s"}]}`)
			r, _ := http.NewRequest(http.MethodPost, "https://"+edge.HTTP+"/v1/take", take)
			r.Header = http.Header{"Content-Type": {api.MediaJSON}, "Authorization": {"Bearer " + token}}
			r.Close = true
			resp, err := process.HTTPClient.Do(r)
			return err == nil && resp.Body.Close() == nil && resp.StatusCode == status
		})
	}
	await("the edge works", first, http.StatusOK)
	testutil.Contains(t, "its log", edge.Log.Since(0), "a node's certificate")

	write("callers", first+"\r\n\r\n"+second+"\r\n")
	write("ca.crt", testutil.ReadFile(t, dir+"/new/ca/ca.crt"))
	restartHome("new")
	await("the new token and the new CA work", second, http.StatusOK)
	await("the old token still works", first, http.StatusOK)
	write("callers", second)
	await("the old token has ended", first, http.StatusUnauthorized)

	write("callers", "")
	write("ca.crt", "")
	restartHome("new")
	testutil.Eventually(t, "the edge has noticed", func() bool { return strings.Contains(edge.Log.Since(0), "stay in use") })
	await("the last good files stay in use", second, http.StatusOK)
	await("an empty file admits nobody else", "", http.StatusUnauthorized)
}
