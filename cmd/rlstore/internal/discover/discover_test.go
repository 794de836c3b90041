package discover

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Nothing listens on these ports.
const down, alsoDown = "http://127.0.0.1:1", "http://127.0.0.1:2"

// startNode returns the URL of a node that reports its cluster and the other members after a delay.
func startNode(t *testing.T, delay time.Duration, clusterID string, others ...string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := api.Cluster{ClusterID: clusterID, SlotMap: api.SlotMap{Version: 1}}
		for _, url := range append([]string{"http://" + r.Host}, others...) {
			c.Nodes = append(c.Nodes, api.ClusterNode{HTTP: url})
		}
		select {
		case <-time.After(delay):
			json.NewEncoder(w).Encode(c)
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func newClient(endpoints []string, extra ...client.Option) (*client.Client, error) {
	opts := []client.Option{client.WithTimeout(time.Minute), client.WithToken("rls_secret")}
	return client.New(endpoints, append(opts, extra...)...)
}

func wantFound(t *testing.T, cache Cache, endpoint, want string) {
	t.Helper()
	f := Finder{Endpoints: []string{endpoint}, NewClient: newClient, Cache: cache}
	found, err := f.Find(t.Context())
	testutil.Must(t, err)
	if !slices.Equal(found.URLs, []string{want}) || (found.FallbackReason == "") != (endpoint == want) {
		t.Errorf("with endpoint %s, found %q because %q, want %s", endpoint, found.URLs, found.FallbackReason, want)
	}
}

// Someone may name one node in one terminal, and another in the next.
func TestCachedAddressesHelpWithAnyEndpointOfTheCluster(t *testing.T) {
	cache, frozen := Cache(t.TempDir()), startNode(t, time.Hour, "c")
	up := startNode(t, 0, "c", down, frozen)
	wantFound(t, cache, up, up)
	wantFound(t, cache, down, up)
	wantFound(t, cache, frozen, up)
}

// 'rlstore cluster replace' often runs right after the new node was started, and that node can't replace itself.
func TestAStartingNodeDoesNotHideTheMembers(t *testing.T) {
	starting, member := api.Cluster{}, api.Cluster{ClusterID: "c", SlotMap: api.SlotMap{Version: 1}}
	var found *Found
	found = found.withAnswer("n3", starting)
	testutil.Equal(t, "without a better answer", strings.Join(found.URLs, " "), "n3")
	found = found.withAnswer("n1", member).withAnswer("n2", member)
	testutil.Equal(t, "once members have answered", strings.Join(found.URLs, " "), "n1 n2")
}

func TestEndpointsOfDifferentClustersAreAnError(t *testing.T) {
	f := Finder{Endpoints: []string{startNode(t, 0, "a"), startNode(t, 0, "b")}, NewClient: newClient}
	testutil.Eventually(t, "both answer in time, and Find fails", func() bool {
		_, err := f.Find(t.Context())
		return err != nil && strings.Contains(err.Error(), "belong to different clusters")
	})
}

func TestASlowEndpointGetsMoreTime(t *testing.T) {
	slow := startNode(t, quickTimeout+quickTimeout/5, "c")
	wantFound(t, "", slow, slow)
}

func TestACachedAddressOfAnotherClusterIsNotUsedAndGetsNoToken(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Errorf("another cluster got the token with a request for %s", r.URL)
		}
		json.NewEncoder(w).Encode(api.Cluster{ClusterID: "other"})
	}))
	defer other.Close()
	f := Finder{Endpoints: []string{down, alsoDown}, NewClient: newClient, Cache: Cache(t.TempDir())}
	f.Cache.save(f.Endpoints, members{ClusterID: "c", URLs: []string{other.URL}})
	found, err := f.Find(t.Context())
	if !errors.Is(err, client.ErrUnavailable) ||
		!strings.Contains(err.Error(), down) || !strings.Contains(err.Error(), alsoDown) {
		t.Errorf("got %+v (%v), want ErrUnavailable for both endpoints", found, err)
	}
}
