package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// If the endpoint is down, commands use the cached address of another node. Without certificates,
// another program may have that address by now.
func TestCachedAddressesDoNotGetAPlainToken(t *testing.T) {
	var received atomic.Int32
	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			received.Add(1)
		}
	}))
	t.Cleanup(other.Close)
	var cluster api.Cluster
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(cluster) }))
	t.Cleanup(node.Close)
	cluster = api.Cluster{ClusterID: "c", NodeID: "n1", Nodes: []api.ClusterNode{{ID: "n1", HTTP: node.URL}, {ID: "n2", HTTP: other.URL}}}

	env := map[string]string{"RLSTORE_ENDPOINTS": node.URL, "RLSTORE_TOKEN": "rls_secret", "RLSTORE_TIMEOUT": "1s"}
	cache := t.TempDir()
	list := func() {
		a, _, _ := newTestApp(env)
		a.cacheDir = cache
		a.run([]string{"policy", "list"})
	}
	list() // saves the addresses
	node.Close()
	env["RLSTORE_PLAIN_TOKEN"] = "true"
	list()
	if received.Load() != 0 {
		t.Error("the token was sent to a cached address")
	}
	env["RLSTORE_PLAIN_TOKEN"] = ""
	list()
	if received.Load() == 0 {
		t.Error("the cached address was not used at all, so this test proves nothing")
	}
}
