//go:build check

package clustertest

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

func TestEnvoyReplicasAdmitExactlyTheLimitWhileTheLeaderIsKilled(t *testing.T) {
	c, user := sharedCluster(t), unique("user")
	var replicas [2]string
	for i := range replicas {
		_, replicas[i] = startRatelimit(t, "RLSTORE_ENDPOINTS="+c.nodes[i].URL(), "RLSTORE_TIMEOUT=1m")
		wantHit(t, replicas[i], 0, true)
	}
	var admitted atomic.Int64
	c.whileTheLeaderIsKilled(t, "shop user="+user+" year", 4, 10, func(i int, progress func()) error {
		for range 100 {
			if allowed, err := hit(replicas[i%2], user, 1); err != nil {
				return err
			} else if allowed {
				admitted.Add(1)
			}
			progress()
		}
		return nil
	})
	if admitted.Load() != 100 {
		t.Errorf("%d requests were admitted, want 100", admitted.Load())
	}
}

func TestEnvoyReplicasFormACluster(t *testing.T) {
	t.Parallel()
	var replicas []string
	startCluster(t, func(n *node) { replicas = append(replicas, useRatelimit(t, n)) })
	for i, addr := range replicas {
		wantHit(t, addr, 50, i < 2)
	}
}

func TestAnEnvoyServiceRefusesToCountAloneOnKubernetes(t *testing.T) {
	rlstoreBinary() // builds only inside the module
	t.Chdir(t.TempDir())
	pod, _ := startRatelimit(t, "KUBERNETES_SERVICE_HOST=10.0.0.1")
	if pod.waitExit(t) == 0 || !strings.Contains(pod.Log.Since(0), "RLSTORE_STANDALONE") {
		t.Errorf("want a failure that mentions RLSTORE_STANDALONE, got: %s", pod.Log.Since(0))
	}
}

func TestASingleEnvoyServiceKeepsItsCounts(t *testing.T) {
	rlstoreBinary() // builds only inside the module
	t.Chdir(t.TempDir())
	spans, env := newCollector(t)
	n, addr := startRatelimit(t, append(env, "TRACING_ENABLED=true")...)
	wantHit(t, addr, 99, true)
	spans.waitFor(t, someSpan, "ShouldRateLimit Execution")
	n.signal(t, syscall.SIGHUP)
	if code := n.waitExit(t); code != 0 {
		t.Errorf("exit code %d after SIGHUP, want 0", code)
	}
	n.start(t)
	wantHit(t, addr, 2, false)

	other, _ := startRatelimit(t) // the directory is locked by the first service
	if other.waitExit(t) == 0 || !strings.Contains(other.Log.Since(0), "RLSTORE_DATA_DIR") {
		t.Errorf("want a failure that mentions RLSTORE_DATA_DIR, got: %s", other.Log.Since(0))
	}
}

func TestAnEnvoyServiceReportsAnUnreachableCluster(t *testing.T) {
	n, _ := startRatelimit(t, "RLSTORE_ENDPOINTS=127.0.0.1:1", "RLSTORE_TIMEOUT=10ms")
	n.waitForLog(t, 0, "the ports stay closed")
}
