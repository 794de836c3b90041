package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// These tests need behavior that a real node can't produce on demand.

// startEventServer streams text, and then keeps the stream open.
func startEventServer(t *testing.T, text string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/events" {
			w.Header().Set("Content-Type", api.MediaJSON)
			io.WriteString(w, `{"node_id":"n1"}`)
			return
		}
		w.Header().Set("Content-Type", api.MediaEvents)
		io.WriteString(w, text)
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestWatchEndsCleanlyWithCtrlC(t *testing.T) {
	stderr, write := io.Pipe()
	a, out, _ := newTestApp(nil)
	a.Stderr = write
	code := make(chan int, 1)
	go func() {
		defer write.Close()
		url := startEventServer(t, ": hello\n\n")
		code <- a.Run(newRoot(a), []string{"watch", "--timeout", "1s", "--endpoints", url})
	}()
	in := bufio.NewScanner(stderr)
	if !in.Scan() || !strings.HasPrefix(in.Text(), "watching http://") {
		t.Fatalf("got the first line %q, want the address being watched", in.Text())
	}
	if err := syscall.Kill(syscall.Getpid(), syscall.SIGINT); err != nil { // the command's handler is installed by now
		t.Fatal(err)
	}
	for in.Scan() {
		t.Errorf("unexpected message %q", in.Text())
	}
	if c := <-code; c != cli.ExitOK || out.Len() > 0 {
		t.Errorf("got exit code %d and output %q, want 0 and none", c, out)
	}
}

func TestWatchPrintsTheSelectedEventsAndAllGaps(t *testing.T) {
	url := startEventServer(t, `data: {"type":"leader","at":"T","shard":3}

data: {"type":"gap"}

data: {"type":"member","at":"T","node":"n4","change":"joined"}

`)
	a, out, _ := newTestApp(nil)
	code := a.Run(newRoot(a), strings.Fields("watch -n 2 --type member --endpoints "+url))
	testutil.Equal(t, "exit code", code, cli.ExitOK)
	testutil.Equal(t, "output", out.String(), "gap  events may be missing here\nT  member  n4 joined\n")
}

func TestAPartlyAppliedFileIsNotReportedAsNothingApplied(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch {
		case r.Method != http.MethodPut:
			io.WriteString(w, `{"node_id":"n1"}`)
		case strings.Contains(string(body), "first"):
			w.Write(body)
		default:
			w.Header().Set("Content-Type", api.MediaProblem)
			w.WriteHeader(http.StatusServiceUnavailable)
			json.NewEncoder(w).Encode(api.NewProblem(api.NoLeader, "the catalog has no leader"))
		}
	}))
	defer s.Close()
	for command, field := range map[string]string{"policy apply": "name", "policy override set api": "key"} {
		a, stdout, stderr := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": s.URL, "RLSTORE_TIMEOUT": "2s"})
		const doc = "%s: %s\nlimits: [{rate: 1, per: 1s}]\n"
		a.Stdin = strings.NewReader(fmt.Sprintf(doc+"---\n"+doc, field, "first", field, "second"))
		code := a.Run(newRoot(a), strings.Fields(command+" -f -"))
		if code != cli.ExitFailed || !strings.Contains(stdout.String(), "first") ||
			!strings.Contains(stderr.String(), "second: the catalog has no leader") ||
			!strings.Contains(stderr.String(), "stopped after applying 1 of 2 changes") ||
			strings.Contains(stderr.String(), "nothing") {
			t.Errorf("%s: got exit code %d and this output:\n%s%s", command, code, stdout, stderr)
		}
	}
}

// Until auth is on, anyone can create tokens.
func TestAuthEnableShowsAdminTokensThatWereCreatedMeanwhile(t *testing.T) {
	tokens := `{"name":"boss","role":"admin"}`
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.Method + r.URL.Path {
		case "GET/v1/tokens":
			io.WriteString(w, `{"tokens":[`+tokens+`]}`)
		case "PUT/v1/auth":
			tokens += `,{"name":"intruder","role":"admin"}`
			io.WriteString(w, `{"enabled":true}`)
		default:
			io.WriteString(w, `{"node_id":"n1"}`)
		}
	}))
	defer s.Close()
	a, _, stderr := newTestApp(map[string]string{"RLSTORE_TOKEN": "rls_boss"})
	code := a.Run(newRoot(a), []string{"auth", "enable", "--yes", "--endpoints", s.URL})
	if code != cli.ExitOK || strings.Count(stderr.String(), "boss") != 1 ||
		!strings.Contains(stderr.String(), "intruder") {
		t.Errorf("got exit code %d and this output, want 0 and each token listed once:\n%s", code, stderr)
	}
}

// If the endpoint is down, commands use the cached address of another node. Without certificates, another machine
// could pose as that node.
func TestCachedAddressesDoNotGetAPlainToken(t *testing.T) {
	var received atomic.Int32
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			received.Add(1)
		}
		json.NewEncoder(w).Encode(api.Version{ClusterID: "c"})
	}))
	t.Cleanup(other.Close)
	var cluster api.Cluster
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(cluster)
	}))
	t.Cleanup(node.Close)
	cluster = api.Cluster{ClusterID: "c", NodeID: "n1", Nodes: []api.ClusterNode{
		{ID: "n1", HTTP: node.URL}, {ID: "n2", HTTP: other.URL},
	}}

	env := map[string]string{"RLSTORE_ENDPOINTS": node.URL, "RLSTORE_TOKEN": "rls_secret", "RLSTORE_TIMEOUT": "1s"}
	cache := t.TempDir()
	list := func() {
		a, _, _ := newTestApp(env)
		a.CacheDir = cache
		a.Run(newRoot(a), []string{"policy", "list"})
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

// startClusterServer answers each request with the next view of a cluster, and then repeats the last one. A view
// has a letter for each node: u if it is up, d if it is down. Only n1 can be reached from here, as if through a tunnel.
func startClusterServer(t *testing.T, views ...string) string {
	var requests atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := api.Cluster{NodeID: "n1", Shards: []api.ShardStatus{{Leader: new("n1")}}}
		for i, state := range views[min(int(requests.Add(1)), len(views))-1] {
			id := fmt.Sprint("n", i+1)
			c.Nodes = append(c.Nodes, api.ClusterNode{
				ID: id, HTTP: "http://127.0.0.1:1", Reachable: state == 'u', Version: "1",
			})
			c.Shards[0].Members = append(c.Shards[0].Members, api.MemberStatus{ID: id, Voter: true})
		}
		c.Nodes[0].HTTP = "http://" + r.Host
		json.NewEncoder(w).Encode(c)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestStatusBelievesTheClusterAboutNodesThatItCannotReach(t *testing.T) {
	a, out, _ := newTestApp(nil)
	if code := a.Run(newRoot(a), []string{"status", "--endpoints", startClusterServer(t, "uuu")}); code != cli.ExitOK {
		t.Errorf("got exit code %d, want 0:\n%s", code, out)
	}
}

func TestRemoveWaitsForTheClusterToNoticeAFrozenNode(t *testing.T) {
	a, _, stderr := newTestApp(nil)
	url := startClusterServer(t, "uuuu", "uuuu", "uudu")
	code := a.Run(newRoot(a), []string{"cluster", "remove", "n4", "--yes", "--endpoints", url})
	if code != cli.ExitFailed || !strings.Contains(stderr.String(), "n3 is down") {
		t.Errorf("got exit code %d, want a refusal because of n3:\n%s", code, stderr)
	}
}
