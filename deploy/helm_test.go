package deploy

import (
	"crypto/x509"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	admission "k8s.io/api/admissionregistration/v1"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
)

// render returns the chart's objects by kind. Unknown and repeated fields are errors.
func render(t *testing.T, values string) map[string][]runtime.Object {
	need(t, "helm")
	scheme := runtime.NewScheme()
	types := runtime.NewSchemeBuilder(apps.AddToScheme, core.AddToScheme, networking.AddToScheme, policy.AddToScheme,
		admission.AddToScheme, batch.AddToScheme, certmanager.AddToScheme, monitoring.AddToScheme)
	if err := types.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	objects := map[string][]runtime.Object{}
	rendered := run(t, "helm", "template", "rlstore", "helm/rlstore", "--namespace=limits", "--set="+values)
	for _, doc := range strings.Split(rendered, "---\n")[1:] {
		object, kind, err := decoder.Decode([]byte(doc), nil, nil)
		if err != nil {
			t.Fatalf("%v\n%s", err, doc)
		}
		objects[kind.Kind] = append(objects[kind.Kind], object)
	}
	return objects
}

// flags returns the flags of the first pod.
func flags(objects map[string][]runtime.Object) []string {
	args := objects["StatefulSet"][0].(*apps.StatefulSet).Spec.Template.Spec.Containers[0].Args
	return strings.Fields(strings.ReplaceAll(strings.Join(args[1:], " "), "$(POD)", "rlstore-0"))
}

func TestKubernetesAndRlstoreAcceptTheChart(t *testing.T) {
	for values, kinds := range map[string]int{
		"tls.certManager=true,serviceMonitor.enabled=true,redis=true,fsyncInterval=1s":  7,
		"tls.certManager=true,tls.issuerRef.name=ours,replicas=5,storage.className=ssd": 5,
		"tls.secret=ours,replicas=5,shrinkPolicy=true":                                  6,
		"tls.secret=ours,env[0].name=A,env[0].value=b,networkPolicy.enabled=false":      3,
		"insecure=true,serviceMonitor.enabled=true,antiAffinity=false,replicas=1":       5,
	} {
		objects := render(t, values)
		if len(objects) != kinds {
			t.Errorf("with %s, there are %d kinds of objects, not %d", values, len(objects), kinds)
		}
		run(t, rlstore, slices.Concat([]string{"config", "print"}, flags(objects))...)
	}
}

func TestTheChartSetsTheFactorAndTheZones(t *testing.T) {
	for _, values := range []string{"insecure=true", "tls.secret=ours"} {
		objects := render(t, values+",replicas=6,replicationFactor=3")
		job, nodes := objects["Job"][0].(*batch.Job).Spec.Template, objects["StatefulSet"][0].(*apps.StatefulSet).Spec
		args := job.Spec.Containers[0].Args
		if !strings.HasPrefix(strings.Join(args, " "), "cluster set replication-factor 3 ") {
			t.Errorf("the job runs %q", args)
		}
		run(t, rlstore, append(args, "--help")...) // fails for an unknown flag
		admitsJob := func(r networking.NetworkPolicyIngressRule) bool {
			return len(r.From) > 0 && maps.Equal(r.From[0].PodSelector.MatchLabels, job.Labels)
		}
		if maps.Equal(nodes.Selector.MatchLabels, job.Labels) ||
			!slices.ContainsFunc(objects["NetworkPolicy"][0].(*networking.NetworkPolicy).Spec.Ingress, admitsJob) {
			t.Error("the job counts as a node, or can't reach the nodes")
		}
		if !slices.ContainsFunc(nodes.Template.Spec.Containers[0].Env, func(e core.EnvVar) bool {
			return e.Name == "RLSTORE_ZONE" && strings.Contains(e.ValueFrom.FieldRef.FieldPath, core.LabelTopologyZone)
		}) {
			t.Error("the pods get no zone")
		}
	}
}

func TestTheChartMountsTheWebhookSecret(t *testing.T) {
	for _, values := range []string{"insecure=true", "tls.secret=ours"} {
		objects := render(t, values+",webhookSecret=hooks")
		pod := objects["StatefulSet"][0].(*apps.StatefulSet).Spec.Template.Spec
		volume := pod.Volumes[len(pod.Volumes)-1]
		mounts := func(m core.VolumeMount) bool { return m.Name == volume.Name && m.MountPath == "/webhook" }
		if volume.Secret.SecretName != "hooks" || !slices.ContainsFunc(pod.Containers[0].VolumeMounts, mounts) ||
			!slices.Contains(flags(objects), "--webhook-secret-file=/webhook/secret") {
			t.Errorf("with %s, the nodes don't get the secret: %+v", values, pod)
		}
	}
}

func TestTheCertificateHasAllNamesOfANode(t *testing.T) {
	objects := render(t, "tls.certManager=true,tls.issuerRef.name=ours,serviceMonitor.enabled=true")
	flag := map[string]string{}
	for _, f := range flags(objects) {
		name, value, _ := strings.Cut(f, "=")
		flag[name] = value
	}
	cert := x509.Certificate{DNSNames: objects["Certificate"][0].(*certmanager.Certificate).Spec.DNSNames}
	for _, name := range []string{
		"node." + flag["--cluster-name"],
		strings.TrimSuffix(flag["--http-advertise"], ":8101"),
		*objects["ServiceMonitor"][0].(*monitoring.ServiceMonitor).Spec.Endpoints[0].TLSConfig.ServerName,
	} {
		if err := cert.VerifyHostname(name); err != nil {
			t.Error(err)
		}
	}
}

func TestPrometheusScrapesEachPodOnce(t *testing.T) {
	const nodes, edges = "rlstore-nodes:8101", "rlstore-edge:8201"
	const edgeAccess = " rlstore-edge-callers rlstore-edge-tls rlstore-edge.limits.svc"
	for values, want := range map[string][]string{
		"insecure=true":                      {edges, nodes},
		"tls.secret=ours":                    {edges + edgeAccess, nodes + " rlstore-metrics ours rlstore.limits.svc"},
		"edge.endpoints={https://a.example}": {edges + edgeAccess},
	} {
		objects := render(t, "edge.enabled=true,serviceMonitor.enabled=true,"+values)
		var got []string
		for _, object := range objects["ServiceMonitor"] {
			monitor := object.(*monitoring.ServiceMonitor).Spec
			e, access := monitor.Endpoints[0], ""
			if c := e.TLSConfig; c != nil {
				access = " " + e.Authorization.Credentials.Name + " " + c.CA.Secret.Name + " " + *c.ServerName
			}
			selector := labels.SelectorFromSet(monitor.Selector.MatchLabels)
			for _, object := range objects["Service"] {
				s := object.(*core.Service)
				for _, port := range s.Spec.Ports {
					if port.Name == e.Port && selector.Matches(labels.Set(s.Labels)) {
						got = append(got, fmt.Sprint(s.Name, ":", port.Port, access))
					}
				}
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("with %s, Prometheus scrapes %q, not %q", values, got, want)
		}
	}
}

func TestTheChartAsksForCertificates(t *testing.T) {
	need(t, "helm")
	out, err := exec.Command("helm", "template", "helm/rlstore").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "tls.certManager") {
		t.Errorf("without certificates, helm printed %s (%v)", out, err)
	}
}

func TestEdgesRunNextToTheNodesOrAlone(t *testing.T) {
	const remote = "edge.endpoints={https://a.example:8101,https://b.example:8101}"
	for _, c := range []struct {
		values, endpoints, caSecret string
		hasNodes                    bool
	}{
		{"tls.secret=nodes,edge.redis=true", "https://rlstore.limits.svc:8101", "nodes", true},
		{"insecure=true", "http://rlstore.limits.svc:8101", "", true},
		{remote + ",edge.caSecret=home", "https://a.example:8101,https://b.example:8101", "home", false},
		{remote + ",tls.certManager=true", "https://a.example:8101", "", false},
	} {
		objects := render(t, "edge.enabled=true,"+c.values)
		if hasNodes := objects["StatefulSet"] != nil; hasNodes != c.hasNodes || !hasNodes && len(objects) != 4 {
			t.Errorf("with %s, the objects are %v", c.values, slices.Collect(maps.Keys(objects)))
		}
		pod := objects["Deployment"][0].(*apps.Deployment).Spec.Template
		args := pod.Spec.Containers[0].Args
		if !strings.HasPrefix(args[1], "--endpoints="+c.endpoints) {
			t.Errorf("with %s, the arguments are %s", c.values, args)
		}
		run(t, rlstore, append(args, "--help")...) // it knows the flags
		caSecret := ""
		for _, v := range pod.Spec.Volumes {
			if len(v.Secret.Items) == 1 && v.Secret.Items[0].Key == "ca.crt" {
				caSecret = v.Secret.SecretName
			} else if v.Secret.SecretName == "nodes" {
				t.Error("an edge can read the nodes' key")
			}
		}
		if caSecret != c.caSecret {
			t.Errorf("with %s, the CA is from the secret %q", c.values, caSecret)
		}
		for _, object := range objects["Service"] {
			if s := object.(*core.Service); maps.Equal(s.Spec.Selector, pod.Labels) != (s.Name == "rlstore-edge") {
				t.Errorf("the service %s selects %v", s.Name, s.Spec.Selector)
			}
		}
	}
}
