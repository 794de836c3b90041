package lint

import (
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const module = "github.com/rlstore/rlstore"

// layers lists the directories from top to bottom. A package may import only from its own directory and from
// lower lines. A directory includes its subdirectories, unless they are listed too.
var layers = []string{
	"bench",
	"cluster-test deploy examples sdk",
	"cmd client/rltest cluster-test/process",
	"server server/edge",
	"httpapi httpapi/dashboard server/envoy server/redis raftnode limiter/memnode cmd/rlstore/loadgen " +
		"client/rlgrpc client/rlotel",
	"raftnode/archive raftnode/backup raftnode/recovery raftnode/relay raftnode/bootstrap",
	"raftnode/reads",
	"raftnode/group",
	"raftnode/coalescer observe/webhook",
	"raftnode/replica raftnode/peers limiter/guard limiter/usage observe/events " +
		"client/rlhttp client/rlrate client/rlcost",
	"raftnode/rpc raftnode/layout2 observe/capacity internal/middleware",
	"raftnode/disk raftnode/mesh raftnode/clustertime fsm limiter client",
	"internal/policy/warnings internal/policy/hazards",
	"internal/policy/overrides limiter/delivery internal/pipeline/option",
	"internal/pipeline/batcher internal/pipeline/localdecide internal/policy/policydoc " +
		"observe/health observe/activity observe/audit",
	"internal/pipeline/adapter internal/pipeline/membucket internal/pipeline/multibudget internal/policy " +
		"internal/security/access raftnode/member raftnode/fitness raftnode/placement observe/tracing",
	"cluster-test/oracle", // so low that it can't share code with fsm
	"internal/policy/describe internal/cluster/settings internal/text/yamltext",
	"internal/wire internal/pipeline/breaker internal/cluster/diskspace internal/text/usagecsv " +
		"internal/test/identity limiter/overload limiter/fairshare",
	"api snapshot fsm/header",
	"internal",
	"internal/wire/codec internal/wire/formats internal/wire/tokenmath",
	".",
}

// layerOf returns the listed directory that contains a package of this module, and its line in layers.
func layerOf(pkg string) (dir string, line int) {
	dir = path.Clean("." + strings.TrimPrefix(pkg, module))
	for ; ; dir = path.Dir(dir) {
		line = slices.IndexFunc(layers, func(l string) bool { return slices.Contains(strings.Fields(l), dir) })
		if line >= 0 {
			return dir, line
		}
	}
}

// goList returns the lines that go list prints for these arguments.
func goList(t *testing.T, args ...string) []string {
	readFiles(t, ".go") // so that go test doesn't use a cached result after a change
	cmd := exec.Command("go", append([]string{"list"}, args...)...)
	cmd.Dir = root
	out, err := cmd.Output()
	testutil.Must(t, err)
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

func TestImportsPointDown(t *testing.T) {
	for _, line := range goList(t, "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./...") {
		pkg, imports, _ := strings.Cut(line, " ")
		from, fromLine := layerOf(pkg)
		for imported := range strings.FieldsSeq(imports) {
			if !strings.HasPrefix(imported, module) {
				continue
			}
			if to, toLine := layerOf(imported); to != from && toLine <= fromLine {
				t.Errorf("%s imports %s, which is not in a lower layer. "+
					"Declare a small interface, and connect the two in a higher package", pkg, imported)
			}
		}
	}
}

func TestSharedCodeImportsOnlyTheAPIAndItself(t *testing.T) {
	shared := slices.DeleteFunc(goList(t, "./internal/..."), func(pkg string) bool {
		return pkg == module+"/internal/middleware" // builds on the client, but must not be public
	})
	for _, dep := range dependencies(t, shared...) {
		dir, ours := strings.CutPrefix(dep, module+"/")
		if ours && dir != "api" && !strings.HasPrefix(dir, "internal/") {
			t.Errorf("a package in internal depends on %s; move it next to the code that it serves", dir)
		}
	}
}

// dependencies returns what these packages import, directly or indirectly, apart from the standard library.
func dependencies(t *testing.T, pkgs ...string) []string {
	return goList(t, append([]string{"-deps", "-f", "{{if not .Standard}}{{.ImportPath}}{{end}}"}, pkgs...)...)
}

func TestTheClientNeedsNoOtherModule(t *testing.T) {
	for _, dep := range dependencies(t, "./client", "./client/rlhttp", "./client/rlrate", "./client/rlcost") {
		if !strings.HasPrefix(dep, module) {
			t.Errorf("every program that uses the client would depend on %s", dep)
		}
	}
}

func TestTheRoomsOfTheStateMachineKnowOnlyLowerOnes(t *testing.T) {
	for room, unknown := range map[string]string{
		"bucket":     "ledger store accounting legacy decide",
		"store":      "accounting legacy decide",
		"legacy":     "accounting decide",
		"accounting": "legacy decide",
		"decide":     "legacy",
	} {
		deps := dependencies(t, "./fsm/"+room)
		for other := range strings.FieldsSeq(unknown) {
			if slices.Contains(deps, module+"/fsm/"+other) {
				t.Errorf("fsm/%s depends on fsm/%s", room, other)
			}
		}
	}
}

// Only server connects the two sides.
func TestRequestsAndReplicationStayApart(t *testing.T) {
	requests := []string{"./httpapi", "./server/envoy/...", "./server/redis", "./client/...", "./limiter"}
	for _, dep := range dependencies(t, requests...) {
		if strings.HasPrefix(dep, module+"/raftnode") {
			t.Errorf("code that handles requests depends on %s", dep)
		}
	}
	if slices.Contains(dependencies(t, "./raftnode/..."), module+"/limiter") {
		t.Error("raftnode depends on limiter")
	}
}
