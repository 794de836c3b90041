package deploy

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// sidecarPod returns the pod in the Kubernetes guide.
func sidecarPod(t *testing.T) (text string, pod core.Pod) {
	need(t)
	_, text, _ = strings.Cut(run(t, "cat", "../docs/kubernetes.md"), "# sidecar.yaml\n")
	text, _, _ = strings.Cut(text, "```")
	if err := yaml.UnmarshalStrict([]byte(text), &pod); err != nil || len(pod.Spec.InitContainers) != 1 {
		t.Fatalf("%v, in:\n%s", err, text)
	}
	return text, pod
}

// testSidecarIsAccepted needs an API server.
func testSidecarIsAccepted(t *testing.T) {
	text, _ := sidecarPod(t)
	run(t, "kubectl", "create", "namespace", "shop")
	got := run(t, "kubectl", "create", "-f", writeFile(t, text),
		"-o=jsonpath={.spec.initContainers[0].restartPolicy} {.spec.containers[0].lifecycle.preStop.sleep.seconds}")
	if got != "Always 5" {
		t.Errorf("the edge's restart policy and the application's sleep are %q", got)
	}
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for start := time.Now(); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// sidecar is the guide's container as a process, with the image's environment.
type sidecar struct {
	url   string
	probe func() (output string, err error)
}

// startSidecar replaces the old text of each pair in the container's arguments.
func startSidecar(t *testing.T, oldNew ...string) sidecar {
	_, pod := sidecarPod(t)
	container := pod.Spec.InitContainers[0]
	var env []string
	for _, line := range regexp.MustCompile(`(?m)^ENV (.*)`).FindAllStringSubmatch(run(t, "cat", "../Dockerfile"), -1) {
		env = append(env, strings.Fields(line[1])...)
	}
	env = append(env, "RLSTORE_ADDRESS_FILE="+filepath.Join(t.TempDir(), "address"), rlstore)
	addr := fmt.Sprint("127.0.0.1:", freePort(t))
	// A pod has its own ports. The transcript edge_config checks the API's default address in the image.
	args := append(env, "edge", fmt.Sprint("--http-addr=127.0.0.1:", freePort(t)))
	replacer := strings.NewReplacer(append(oldNew, ":8080", addr, "10.42.0.0/16", "127.0.0.1")...)
	for _, arg := range container.Args[1:] {
		args = append(args, replacer.Replace(arg))
	}
	startServer(t, "env", args...)
	probe := append(env[:len(env):len(env)], container.ReadinessProbe.Exec.Command[1:]...)
	s := sidecar{"http://" + addr, func() (string, error) {
		out, err := exec.Command("env", probe...).CombinedOutput()
		return string(out), err
	}}
	// Until the edge has noted its address, the probe would go to a node's default port.
	eventually(t, "the edge listens", func() bool { return s.status("/healthz", "") != 0 })
	return s
}

// status returns 0 if there is no response. Without a visitor, the request is like a kubelet's.
func (s sidecar) status(path, visitor string) int {
	req, _ := http.NewRequest("GET", s.url+path, nil)
	if visitor != "" {
		req.Header.Set("X-Forwarded-For", visitor)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	res.Body.Close()
	return res.StatusCode
}

func (s sidecar) isReady() bool {
	_, err := s.probe()
	return err == nil
}

func TestTheGuidesSidecarLimitsItsApplication(t *testing.T) {
	_, pod := sidecarPod(t)
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer app.Close()
	certs, rootToken := t.TempDir(), writeFile(t, strings.Repeat("secret", 6))
	run(t, rlstore, "cert", "ca", "--dir", certs)
	run(t, rlstore, "cert", "node", "n1", "--dir", certs, "--host", "127.0.0.1")
	node, secret := fmt.Sprint("127.0.0.1:", freePort(t)), certs+"/ca"
	startServer(t, rlstore, "serve", "--data-dir", t.TempDir(), "--bootstrap-expect=1", "--shards=1", "--http-addr", node,
		fmt.Sprint("--raft-addr=127.0.0.1:", freePort(t)), "--certs-dir", certs+"/n1", "--root-token-file", rootToken)
	admin := func(args ...string) ([]byte, error) {
		flags := []string{"--endpoints", node, "--tls-ca", secret + "/ca.crt", "--token-file", rootToken}
		return exec.Command(rlstore, append(args, flags...)...).Output()
	}
	const limit = "limits: [{rate: 1, per: 1h}]\ncheck: {key: [address]}\n"
	policies := writeFile(t, "name: site\n"+limit+"---\nname: web\n"+limit)
	eventually(t, "the node stores the policies", func() bool {
		_, err := admin("policy", "apply", "-f", policies)
		return err == nil
	})
	token, err := admin("token", "create", "checkout", "--role", "take")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(secret+"/checkout.token", token, 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(t *testing.T, oldNew ...string) sidecar {
		return startSidecar(t, append(oldNew, "rlstore.limits.svc:8101", node, "http://127.0.0.1:3000", app.URL,
			pod.Spec.InitContainers[0].VolumeMounts[0].MountPath, secret)...)
	}

	t.Run("visitors are limited, and probes are not", func(t *testing.T) {
		s, health := start(t), pod.Spec.Containers[0].ReadinessProbe.HTTPGet.Path
		eventually(t, "the edge is ready", s.isReady)
		got := fmt.Sprint(s.status("/", "203.0.113.1"), s.status("/", "203.0.113.1"), s.status("/", "203.0.113.2"),
			s.status(health, ""), s.status(health, ""))
		if want := "200 429 200 200 200"; got != want {
			t.Errorf("got the statuses %s, want %s", got, want)
		}
	})
	t.Run("a pod starts during an outage", func(t *testing.T) {
		s := start(t, "rlstore.limits.svc:8101", fmt.Sprint("127.0.0.1:", freePort(t)))
		eventually(t, "the edge is ready", s.isReady)
		if got := s.status("/", "203.0.113.1"); got != http.StatusOK {
			t.Errorf("got the status %d", got)
		}
	})
	for reason, mistake := range map[string][]string{
		"token": {"/etc/rlstore/checkout.token", writeFile(t, "rls_"+strings.Repeat("wrong", 8))},
		"wbe":   {"=site,web", "=site,wbe"}, // in both lists, or the edge would not start
	} {
		t.Run("a rollout stops at "+reason, func(t *testing.T) {
			s := start(t, mistake...)
			eventually(t, "the probe fails for that reason", func() bool {
				out, err := s.probe()
				return err != nil && strings.Contains(out, reason)
			})
		})
	}
}
