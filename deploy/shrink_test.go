package deploy

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// No kubelet and no controller runs here. So these tests mark pods as ready, or as removed, by hand, and check the
// StatefulSet's replicas instead of the pods that are left.

// release is the name of a Helm release, and of its StatefulSet.
type release string

// command returns a command line, with the release in place of NAME and the chart in place of CHART.
func (r release) command(line string) *exec.Cmd {
	args := strings.Fields(strings.NewReplacer("NAME", string(r), "CHART", "helm/rlstore").Replace(line))
	return exec.Command(args[0], args[1:]...)
}

// want runs a command, and checks the replicas afterwards. It must fail if there is a refusal, and print each part.
func (r release) want(t *testing.T, replicas int, line string, rejection ...string) {
	t.Helper()
	out, err := r.command(line).CombinedOutput()
	if (err != nil) != (rejection != nil) {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	for _, part := range rejection {
		if !strings.Contains(string(out), part) {
			t.Errorf("%s doesn't say %q:\n%s", line, part, out)
		}
	}
	got := run(t, "kubectl", "get", "statefulset", string(r), "-o=jsonpath={.spec.replicas}")
	if got != fmt.Sprint(replicas) {
		t.Fatalf("%s leaves %s replicas, want %d", line, got, replicas)
	}
}

func (r release) startPods(t *testing.T, n int) {
	for i := range n {
		pod := fmt.Sprint(r, "-", i)
		run(t, "kubectl", "run", pod, "--image=rlstore")
		setReady(t, pod, "True")
	}
}

// awaitPolicy waits until the API server allows these replicas, or refuses them. It sees policies and pods with a delay.
func (r release) awaitPolicy(t *testing.T, replicas int, allows bool) {
	t.Helper()
	line := fmt.Sprintf(`kubectl patch statefulset NAME --dry-run=server -p {"spec":{"replicas":%d}}`, replicas)
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		out, err := r.command(line).CombinedOutput()
		if allows && err == nil || !allows && strings.Contains(string(out), "no pod was deleted") {
			return
		}
		if time.Since(start) > time.Minute {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
}

// The values have no replicationFactor, as if it was set with the command line.
func testShrinkFromSix(t *testing.T) {
	const r, upgrade = release("rlstore-six"), "helm upgrade NAME CHART --reuse-values "
	const steps = "run 'rlstore cluster remove rlstore-six-5'"
	r.want(t, 3, "helm install NAME CHART --set=tls.secret=ours")
	r.want(t, 6, upgrade+"--set=replicas=6,shrinkPolicy=true")
	r.startPods(t, 6)
	r.awaitPolicy(t, 5, false)

	r.want(t, 6, upgrade+"--set=replicas=3", steps, "rlstore-six-5, rlstore-six-4, rlstore-six-3.")
	r.want(t, 6, "helm upgrade NAME CHART --set=tls.secret=ours", steps, "--reuse-values --set replicas=6")
	r.want(t, 6, "kubectl scale statefulset NAME --replicas=3", steps)
	r.want(t, 6, "helm rollback NAME", steps, "from 6 to 3")
	r.want(t, 6, "helm rollback NAME 2") // as the refusal advises
	r.want(t, 6, upgrade+"--set=image.tag=next")
	r.want(t, 6, "helm rollback NAME")

	r.awaitPolicy(t, 0, true)

	setReady(t, "rlstore-six-5", "False")
	r.awaitPolicy(t, 5, true)
	r.want(t, 6, upgrade+"--set=replicas=3", "cluster: rlstore-six-4, rlstore-six-3.")
	r.want(t, 5, upgrade+"--set=replicas=5")
	setReady(t, "rlstore-six-4", "False")
	setReady(t, "rlstore-six-3", "False")
	r.awaitPolicy(t, 3, true)
	r.want(t, 3, "helm rollback NAME 1")
}

func testShrinkToOne(t *testing.T) {
	const r, upgrade = release("rlstore-one"), "helm upgrade NAME CHART --reuse-values "
	r.want(t, 1, "helm install NAME CHART --set=tls.secret=ours,replicas=1")
	r.want(t, 3, upgrade+"--set=replicas=3,shrinkPolicy=true")
	r.startPods(t, 3)
	r.want(t, 3, upgrade+"--set=image.tag=next") // it keeps the policy
	r.awaitPolicy(t, 1, false)
	r.want(t, 3, upgrade+"--set=replicas=1", "--set forceRevision=4")
	r.want(t, 1, upgrade+"--set=replicas=1,forceRevision=4")

	r.want(t, 3, upgrade+"--set=replicas=3")
	r.awaitPolicy(t, 1, false)
	r.want(t, 3, "helm rollback NAME 4", "run 'rlstore cluster remove rlstore-one-2'") // it was forced only once
}

// Helm runs as a user who has rights only in the namespace.
func testRollbackWithDefaults(t *testing.T) {
	const r, helm = release("rlstore-back"), "helm --kube-as-user=tenant "
	const upgrade = helm + "upgrade NAME CHART --reuse-values "
	run(t, "kubectl", "create", "-f", writeFile(t, `---
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: tenant},
 rules: [{apiGroups: ["", apps, policy, networking.k8s.io], resources: ["*"], verbs: ["*"]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: tenant},
 roleRef: {kind: Role, name: tenant}, subjects: [{kind: User, name: tenant}]}`))
	awaitKubectl(t, "get", "--raw=/readyz") // the roles that all users have come last
	awaitKubectl(t, "--as=tenant", "get", "secrets")
	r.want(t, 3, helm+"install NAME CHART --set=tls.secret=ours")
	r.want(t, 6, upgrade+"--set=replicas=6 --wait --timeout=1ms", "UPGRADE FAILED") // no pod gets ready here

	const undo = "kubectl delete secret -n default -l owner=helm,name=rlstore-back,status=pending-rollback"
	r.want(t, 6, helm+"rollback NAME 1", undo, "'rlstore cluster remove' for each pod from the last down to rlstore-back-3",
		"--reuse-values --set replicas=3")
	r.want(t, 6, undo)
	r.want(t, 3, upgrade+"--set=replicas=3")
	r.want(t, 3, helm+"rollback NAME 1") // the failed upgrade has left no marker behind
}
