package deploy

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// freePort returns a port that the kernel gives to no outgoing connection. It keeps the UDP port of the same number until
// the test ends, so that other tests skip it.
func freePort(t *testing.T) int {
	for port := 12_000; port < 32_000; port++ {
		addr := fmt.Sprint("127.0.0.1:", port)
		reservation, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		t.Cleanup(func() { reservation.Close() })
		conn, err := net.Dial("tcp", addr) // a listener could live on in a child process that is starting
		if err != nil {
			return port
		}
		conn.Close()
	}
	t.Fatal("there is no free port")
	return 0
}

func writeFile(t *testing.T, content string) (path string) {
	path = filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// startServer runs a program until the test ends.
func startServer(t *testing.T, program string, args ...string) {
	var log strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if text := log.String(); t.Failed() {
			t.Logf("the log of %s ends with:\n%s", program, text[max(0, len(text)-1000):])
		}
	})
}

// startKubernetes starts an API server without nodes or controllers, and points helm and kubectl to it.
func startKubernetes(t *testing.T) {
	need(t, "etcd", "kube-apiserver", "kubectl", "helm")
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	block := &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}
	keyFile, token, port := writeFile(t, string(pem.EncodeToMemory(block))), rand.Text(), freePort(t)
	etcd := fmt.Sprintf("http://127.0.0.1:%d", freePort(t))
	startServer(t, "etcd", "--data-dir", t.TempDir(), "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", "http://127.0.0.1:0")
	startServer(t, "kube-apiserver", "--etcd-servers", etcd, "--cert-dir", t.TempDir(),
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", fmt.Sprint("--secure-port=", port),
		"--endpoint-reconciler-type=none", "--disable-admission-plugins=ServiceAccount", "--authorization-mode=RBAC",
		"--token-auth-file", writeFile(t, token+",admin,1,system:masters\n"), "--service-account-issuer=test",
		"--service-account-key-file", keyFile, "--service-account-signing-key-file", keyFile)
	t.Setenv("KUBECACHEDIR", t.TempDir())
	t.Setenv("KUBECONFIG", writeFile(t, fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: c,
clusters: [{name: c, cluster: {server: "https://127.0.0.1:%d", insecure-skip-tls-verify: true}}],
users: [{name: u, user: {token: %q}}], contexts: [{name: c, context: {cluster: c, user: u}}]}`, port, token)))
	awaitKubectl(t, "get", "namespace/default")
}

// awaitKubectl repeats a command until it succeeds.
func awaitKubectl(t *testing.T, args ...string) {
	for start := time.Now(); exec.Command("kubectl", args...).Run() != nil; {
		if time.Since(start) > 2*time.Minute {
			t.Fatalf("kubectl %s keeps failing", args)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// setReady does what a kubelet does after a readiness probe. status is True or False.
func setReady(t *testing.T, pod, status string) {
	run(t, "kubectl", "patch", "pod", pod, "--subresource=status",
		"-p", fmt.Sprintf(`{"status": {"conditions": [{"type": "Ready", "status": %q}]}}`, status))
}

// The cases share an API server, because it is slow to start. Each has its own release.
func TestChangesThatCouldStopTheClusterAreRefused(t *testing.T) {
	startKubernetes(t)
	t.Run("upgrade", testUpgrade)
	t.Run("shrink from six", testShrinkFromSix)
	t.Run("shrink to one", testShrinkToOne)
	t.Run("roll back with the defaults", testRollbackWithDefaults)
	t.Run("enlarge the volumes", testEnlargeVolumes)
	t.Run("add the guide's sidecar", testSidecarIsAccepted)
}

func testUpgrade(t *testing.T) {
	run(t, "helm", "install", "rlstore", "helm/rlstore", "--set=tls.secret=ours,redis=true,edge.enabled=true")
	out, err := exec.Command("helm", "upgrade", "rlstore", "helm/rlstore", "--reuse-values",
		"--set=edge.endpoints={https://home.example}").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "would remove the nodes") {
		t.Errorf("with edge.endpoints: %v\n%s", err, out)
	}
	for i := range 3 {
		run(t, "kubectl", "run", fmt.Sprint("rlstore-", i), "--image=rlstore")
	}
	for i, c := range []struct{ ready, set, rejection string }{
		{ready: "True True True"},
		{ready: "False True True", rejection: "not ready: rlstore-0. "},
		{ready: "True False True", set: "replicas=5", rejection: "--set forceRevision=3"},
		{ready: "True False True", set: "forceRevision=3"},
		{ready: "True False True", rejection: "not ready: rlstore-1. "}, // --reuse-values doesn't force it again
		{ready: "True True False"},                                      // as after an upgrade to a wrong image
		{ready: "False False False"},
		{ready: "True True True", set: "replicas=1,replicationFactor=3", rejection: "cluster remove rlstore-2"},
	} {
		for pod, ready := range strings.Fields(c.ready) {
			setReady(t, fmt.Sprint("rlstore-", pod), ready)
		}
		out, err := exec.Command("helm", "upgrade", "rlstore", "helm/rlstore", "--reuse-values",
			fmt.Sprintf("--set=image.tag=v%d,%s", i, c.set)).CombinedOutput()
		if (err != nil) != (c.rejection != "") || !strings.Contains(string(out), c.rejection) {
			t.Errorf("%+v: %v\n%s", c, err, out)
		}
	}
}

// These are the guide's steps, but for the claims, which only a controller would create.
func testEnlargeVolumes(t *testing.T) {
	const r, upgrade = release("rlstore-large"), "helm upgrade NAME CHART --reuse-values --set=storage.size=20Gi"
	r.want(t, 3, "helm install NAME CHART --set=tls.secret=ours,image.tag=20270105")
	r.want(t, 3, upgrade, "Forbidden")
	run(t, "kubectl", "delete", "statefulset", string(r)) // --cascade=orphan would wait for a controller
	r.want(t, 3, upgrade)
	got := run(t, "kubectl", "get", "statefulset", string(r), "-o=jsonpath={..storage} {..image}")
	if want := "20Gi rlstore:20270105"; got != want {
		t.Errorf("the size and the image are %q, want %q", got, want)
	}
}
