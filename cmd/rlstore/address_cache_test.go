package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Someone may name all nodes in one terminal, and only one in the next.
func TestCachedAddressesHelpWithAnyEndpointOfTheCluster(t *testing.T) {
	var cluster api.Cluster
	handler := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(cluster) })
	n1, n2 := httptest.NewServer(handler), httptest.NewServer(handler)
	t.Cleanup(n1.Close)
	t.Cleanup(n2.Close)
	cluster = api.Cluster{ClusterID: "c", NodeID: "n2", Nodes: []api.ClusterNode{{ID: "n1", HTTP: n1.URL}, {ID: "n2", HTTP: n2.URL}}}

	cache := t.TempDir()
	connect := func(endpoints ...string) []string {
		a := &app{stderr: io.Discard, cacheDir: cache, globals: globals{endpoints: endpoints, timeout: time.Minute}}
		c, err := a.connect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		return a.nodes
	}
	connect(n1.URL, n2.URL)
	n1.Close()
	if nodes := connect(n1.URL); !slices.Equal(nodes, []string{n2.URL}) {
		t.Errorf("connected to %q, want n2 at %s", nodes, n2.URL)
	}
}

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
