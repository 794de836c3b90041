//go:build check

package sdk

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

var buildNodePackage = sync.OnceValue(func() error {
	_, err := command("node", nil, "node", "build.mjs")
	return err
})

// needNodePackage compiles node/dist, once for all tests.
func needNodePackage(t *testing.T) {
	needNodeModules(t)
	testutil.Must(t, buildNodePackage())
}

func TestTheNodePackagePassesItsOwnTests(t *testing.T) { runNodeTests(t, false) }

func TestTheManualsExamplesWorkInNode(t *testing.T) {
	t.Parallel()
	runNodeTests(t, true)
}

// runNodeTests is like npm test, for the results of [testFiles].
func runNodeTests(t *testing.T, fromManual bool) {
	needNodePackage(t)
	args := append([]string{"node", "--test", "--test-concurrency=1"}, testFiles(t, "node", "test/*.test.mjs", fromManual)...)
	mustRun(t, "node", []string{"RLSTORE_BIN=" + needBinary(t)}, args...)
}

func TestTheNodePackagePassesItsLint(t *testing.T) {
	t.Parallel()
	needNodeModules(t)
	testutil.DependOn(t, "../examples/application/server.mjs", "testdata/abuse")
	mustRunNicely(t, "node", "npm", "run", "lint")
	mustRunNicely(t, "node", "sh", "-c", // ESLint ignores files outside of its directory
		"npx eslint --stdin --stdin-filename test/server.mjs <../../examples/application/server.mjs")
	mustRunNicely(t, "node", "sh", "-c",
		"npx eslint --stdin --stdin-filename test/routes.mjs <../testdata/abuse/routes.mjs")
}

func TestTheStripeHandlerForNodePassesItsLintAndTypeCheck(t *testing.T) {
	t.Parallel()
	needNodePackage(t)
	testutil.DependOn(t, exampleDir+"sync.mts")
	mustRunNicely(t, "node", "sh", "-c", "npx eslint --stdin --stdin-filename sync.mts <../"+exampleDir+"sync.mts")
	tsc, err := filepath.Abs("node/node_modules/typescript/bin/tsc")
	testutil.Must(t, err)
	mustRunNicely(t, nodeHandlerDir(t), "node", tsc, "--noEmit", "--strict", "--noUncheckedIndexedAccess",
		"--erasableSyntaxOnly", "--verbatimModuleSyntax", "--skipLibCheck", "--target", "esnext",
		"--module", "nodenext", "--types", "node", "sync.mts")
}

// The tutorial installs it from a git URL.
func TestTheNodePackageInstalls(t *testing.T) {
	t.Parallel()
	needNodePackage(t) // so npm need not compile it again
	testutil.DependOn(t, "node/LICENSE", packageRules)
	dist, dir := t.TempDir(), t.TempDir()
	mustRunNicely(t, "..", "env", "npm_config_ignore_scripts=true", "make", "tarball", "SDK_DIST="+dist)
	tarball := filepath.Join(dist, "rlstore-"+release(t)+".tgz")

	testutil.Must(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte("{}"), 0o600))
	mustRunNicely(t, dir, "npm", "install", "--prefer-offline", "--no-audit", "--no-update-notifier", tarball)
	runFirstExample(t, "node/README.md", "node", filepath.Join(dir, "example.mjs"))
	checkCommonJS(t, dir, "commonjs", "node10")
}

// checkCommonJS compiles a TypeScript program to CommonJS in dir, where the package is installed, and runs it.
func checkCommonJS(t *testing.T, dir, module, resolution string) {
	tsc, err := filepath.Abs("node/node_modules/typescript/bin/tsc")
	testutil.Must(t, err)
	source := testutil.ReadFile(t, "node/test/consumer.ts")
	testutil.Must(t, os.WriteFile(filepath.Join(dir, "consumer.ts"), []byte(source), 0o600))
	mustRunNicely(t, dir, "node", tsc, "--strict", "--skipLibCheck", "--target", "es2020",
		"--module", module, "--moduleResolution", resolution, "--ignoreDeprecations", "6.0", "consumer.ts")
	// require must load the CommonJS build, because loaders such as Jest's may not accept an ES module.
	const run = `require("./consumer.js"); if (require("util").types.isModuleNamespaceObject(require("rlstore"))) throw 1`
	testutil.Contains(t, "the program's output", mustRun(t, dir, nil, "node", "-e", run), "invalid-request")
}

// npm looks for a git URL's manifest only at the root of the repository.
func TestBothNodeManifestsDescribeTheSamePackage(t *testing.T) {
	var root, own map[string]json.RawMessage
	atRoot := strings.ReplaceAll(testutil.ReadFile(t, "../package.json"), "sdk/node/", "")
	testutil.Must(t, json.Unmarshal([]byte(atRoot), &root))
	testutil.Must(t, json.Unmarshal([]byte(testutil.ReadFile(t, "node/package.json")), &own))
	const fields = "name version engines main types typesVersions exports files " +
		"dependencies peerDependencies peerDependenciesMeta"
	for _, field := range strings.Fields(fields) {
		if string(root[field]) != string(own[field]) {
			t.Errorf("%s is %s in package.json, but %s in sdk/node/package.json", field, root[field], own[field])
		}
	}
}
