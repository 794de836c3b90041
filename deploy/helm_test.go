package deploy

import (
	"crypto/x509"
	"fmt"
	"maps"
	"os/exec"
	"reflect"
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
func render(t *testing.T, values string, args ...string) map[string][]runtime.Object {
	need(t, "helm")
	scheme := runtime.NewScheme()
	types := runtime.NewSchemeBuilder(apps.AddToScheme, core.AddToScheme, networking.AddToScheme, policy.AddToScheme,
		admission.AddToScheme, batch.AddToScheme, certmanager.AddToScheme, monitoring.AddToScheme)
	if err := types.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	objects := map[string][]runtime.Object{}
	rendered := run(t, "helm", append([]string{"template", "rlstore", "helm/rlstore", "--namespace=limits", "--set=" + values},
		args...)...)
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

// With --shards, the nodes of a cluster that was created with another number would warn forever.
func TestTheChartPassesShardsOnlyIfSet(t *testing.T) {
	isShards := func(flag string) bool { return strings.HasPrefix(flag, "--shards") }
	if args := flags(render(t, "insecure=true")); slices.ContainsFunc(args, isShards) {
		t.Errorf("by default, the flags are %s", args)
	}
	if args := flags(render(t, "insecure=true,shards=3")); !slices.Contains(args, "--shards=3") {
		t.Errorf("with shards=3, the flags are %s", args)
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

func TestTheJobSetsOnlyWhatIsAskedFor(t *testing.T) {
	for values, want := range map[string]string{
		"{}":                "",
		"{autoRepair: off}": "auto-repair off", // YAML's false
		"{autoRepair: 10m, replicationFactor: 3}":              "auto-repair 10m, replication-factor 3",
		"{autoRepair: 10m, replicationFactor: 3, replicas: 0}": "",
	} {
		objects := render(t, "tls.secret=ours,podAnnotations.mesh=no", "--values="+writeFile(t, values))
		var got []string
		for _, job := range objects["Job"] {
			if job.(*batch.Job).Spec.Template.Annotations["mesh"] != "no" {
				t.Error("the job lacks podAnnotations, so a sidecar could keep it from ending")
			}
			for _, c := range job.(*batch.Job).Spec.Template.Spec.Containers {
				got = append(got, strings.Join(c.Args[2:4], " "))
				if len(c.VolumeMounts) != 2 {
					t.Errorf("with %s, %s lacks the CA or the token", values, c.Name)
				}
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("with %s, the job sets %q, not %q", values, got, want)
		}
		rules := objects["NetworkPolicy"][0].(*networking.NetworkPolicy).Spec.Ingress
		if admitted := strings.Contains(fmt.Sprint(rules), "rlstore-settings"); admitted != (want != "") {
			t.Errorf("with %s, the network policy admits the job: %v", values, admitted)
		}
	}
}

func TestTheChartSetsUpBackups(t *testing.T) {
	// backup=null is what --reuse-values gives after an older chart.
	for _, values := range []string{"insecure=true", "insecure=true,backup=null"} {
		if got := flags(render(t, values)); strings.Contains(fmt.Sprint(got), "backup") {
			t.Errorf("with %s, the flags are %s", values, got)
		}
	}
	objects := render(t, "insecure=true,serviceAccountName=saver,"+
		"backup.to=s3://bucket/limits,backup.interval=15m,backup.keep=30d,backup.existingSecret=aws")
	for _, want := range []string{"--backup-to=s3://bucket/limits", "--backup-interval=15m", "--backup-keep=30d"} {
		if !slices.Contains(flags(objects), want) {
			t.Errorf("the nodes don't get %s", want)
		}
	}
	pod := objects["StatefulSet"][0].(*apps.StatefulSet).Spec.Template.Spec
	if from := pod.Containers[0].EnvFrom; len(from) != 1 || from[0].SecretRef.Name != "aws" ||
		pod.ServiceAccountName != "saver" {
		t.Errorf("the nodes don't get the credentials: %+v", pod)
	}
	if slices.Contains(objects["NetworkPolicy"][0].(*networking.NetworkPolicy).Spec.PolicyTypes, "Egress") {
		t.Error("the network policy keeps the nodes from S3")
	}
	t.Run("rlstore accepts the flags", func(t *testing.T) {
		run(t, rlstore, slices.Concat([]string{"config", "print"}, flags(objects))...)
	})
}

func TestValuesThatLookLikeNumbersStayText(t *testing.T) {
	const values = `
image: {tag: N, pullSecrets: [{name: N}]}
tls: {secret: N, issuerRef: {name: N}}
rootTokenSecret: N
webhookSecret: N
serviceAccountName: N
priorityClassName: N
backup: {existingSecret: N}
replicationFactor: 3
storage: {className: N, size: 20000000000}
nodeSelector: {pool: N}
podAnnotations: {port: N, scrape: true}
tolerations: [{key: N, value: true, tolerationSeconds: 60}]
env: [{name: A, value: N}, {name: B, valueFrom: {secretKeyRef: {name: N, key: N, optional: true}}}]
networkPolicy: {clients: [{podSelector: {matchLabels: {team: N}}}]}
serviceMonitor: {enabled: true, tokenSecret: N, labels: {release: N}}
edge: {enabled: true, tokenSecret: N, callerTokenSecret: N, tlsSecret: N, caSecret: N, env: [{name: A, value: N}]}`
	with := func(set, n string) map[string][]runtime.Object {
		file := writeFile(t, strings.ReplaceAll(values, ": N", ": "+n))
		return render(t, set, "--namespace=2027", "--values="+file)
	}
	for _, set := range []string{"tls.certManager=false", "tls.certManager=true"} {
		want := with(set, `"20270105"`)
		for kind, got := range with(set, "20270105") {
			if !reflect.DeepEqual(got, want[kind]) {
				t.Errorf("with %s, quotes change the %s:\n%v\n%v", set, kind, got, want[kind])
			}
		}
	}
	nodes := render(t, "insecure=true,image.tag=5,nodeSelector.pool=5")["StatefulSet"][0].(*apps.StatefulSet)
	if pod := nodes.Spec.Template.Spec; pod.Containers[0].Image != "rlstore:5" || pod.NodeSelector["pool"] != "5" {
		t.Errorf("with --set, the pod is %+v", pod)
	}
}

func TestTheChartRefusesADurationWithoutAUnit(t *testing.T) {
	need(t, "helm")
	for _, name := range []string{"autoRepair", "backup.interval", "backup.keep", "fsyncInterval"} {
		out, err := exec.Command("helm", "template", "helm/rlstore",
			"--set=insecure=true,backup.to=s3://bucket,"+name+"=7").CombinedOutput()
		if err == nil || !strings.Contains(string(out), name+` is "7"; use a duration`) {
			t.Errorf("with %s=7, helm printed %s (%v)", name, out, err)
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
		{"insecure=true,edge.failOpen={site,search}", "http://rlstore.limits.svc:8101", "", true},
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
		failsOpen, probe := strings.Contains(c.values, "failOpen"), pod.Spec.Containers[0].ReadinessProbe.HTTPGet.Path
		if slices.Contains(args, "--fail-open=site,search") != failsOpen || (probe == "/readyz?outage=ok") != failsOpen {
			t.Errorf("with %s, the probe is %s, and the arguments are %s", c.values, probe, args)
		}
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

func TestOnlyTheChartsOwnIssuerSignsLocalhostAndACompanysOnlyItsDomain(t *testing.T) {
	namesWith := func(values string) []string {
		return render(t, "tls.certManager=true"+values)["Certificate"][0].(*certmanager.Certificate).Spec.DNSNames
	}
	if own, other := namesWith(""), namesWith(",tls.issuerRef.name=ours"); !slices.Equal(own, append(other, "localhost")) {
		t.Errorf("the chart's issuer signs %q, and another one %q", own, other)
	}
	const company = ",tls.issuerRef.name=ours,tls.clusterName=limits.corp.example,clusterDomain=k8s.corp.example"
	want := []string{
		"node.limits.corp.example", "*.rlstore-nodes.limits.svc.k8s.corp.example", "rlstore.limits.svc.k8s.corp.example",
	}
	if got := namesWith(company); !slices.Equal(got, want) {
		t.Errorf("got the names %q, want %q", got, want)
	}
	if got := flags(render(t, "tls.certManager=true"+company)); !slices.Contains(got, "--cluster-name=limits.corp.example") {
		t.Errorf("the flags %q lack the cluster's name", got)
	}
}
