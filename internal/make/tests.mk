# The steps of make test and make check, and longer searches.

# Build tags divide the tests. make test has those without one, like go test ./..., and make check those with the tag check.
# The tag soak marks the tests of the checkers, which make long runs. make releases, hosts and vms have a tag each.
#
# $(call tagged_files,DIRS) lists the files with the tag check, and $(call only,FILES) selects their tests.
tagged_files = $(shell grep -rlE --exclude-dir=node_modules --include='*_test.go' '^//go:build check' $(1))
only = -tags check -run "^($$(sed -nE 's/^func ((Test|Fuzz|Example)[[:alnum:]_]*)\(.*/\1/p' $(1) | paste -sd '|' -))$$" $(sort $(dir $(1)))
# Their tests mostly wait for elections.
NODES = ./cmd/rlstore ./raftnode ./server ./server/edge
# In these packages, goroutines share memory. The tests of ./server also run the ports and the recorders of a whole node.
# Those that mostly wait come first, so that the CPUs are busy until the end.
RACE = ./raftnode ./server ./server/edge ./client ./raftnode/disk ./observe/webhook ./limiter ./server/envoy ./raftnode/reads \
       ./raftnode/mesh ./raftnode/bootstrap ./raftnode/clustertime ./raftnode/coalescer ./raftnode/group \
       ./raftnode/peers ./raftnode/replica ./client/internal/directory ./client/internal/transport ./client/rlcost \
       ./client/rlhttp ./internal/pipeline/batcher ./internal/security/certs ./raftnode/archive ./limiter/overload
# These differ from their neighbors only in size, so the race detector leaves them to make test.
BULK = TestLargeBatchIsSplitIntoSeveralEntries|TestFailedEntryFailsOnlyItsOwnTakes
# $(call except,A,B) lists the packages of A that have tests and are not in B.
except = $$($(GO) list -find -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $(1) | grep -vxFf <($(GO) list -find $(2)))
# The files with tests that do more, or run only, in make soak.
SOAK_FILES = $(shell grep -rlE --exclude-dir=node_modules --include='*_test.go' 'testutil\.Soak|^//go:build soak' .)
# Some npm packages contain Go files.
GO_FILES = $$(find . -name node_modules -prune -o -name '*.go' -print)

SUITE = MAKE="$(MAKE)" $(GO) run ./internal/test/suite

# The steps of make test run side by side, and each would otherwise compile these.
.PHONY: libraries
libraries:
	$(GO) build github.com/go-redis/redis_rate/v10 go.uber.org/goleak ./client/rltest ./cluster-test/process

.PHONY: soak
soak: overlay long soakrace ## run the tests that make test and make check leave out, then try new seeds for an hour, or for SOAK_LENGTH
	$(GO) run ./cluster-test/soak -length $(SOAK_LENGTH) $(SOAK)

.PHONY: long
long: ## test the checkers, and run the random searches at their full length with fixed seeds
	TEST_SOAK=1 $(TEST) -tags check,soak -timeout 30m $(sort $(dir $(filter-out ./sdk/%,$(SOAK_FILES))))
	@# The other tests of ./sdk take many minutes, and do no more than in make check.
	TEST_SOAK=1 $(TEST) -timeout 30m $(call only,$(filter ./sdk/%,$(SOAK_FILES)))

# These share too little memory to be in RACE. Of the state machine's tests, only a few write snapshots or peek while entries
# are applied.
.PHONY: soakrace
soakrace:
	$(RACE_TEST) ./httpapi/dashboard ./internal/test/frontends ./server/redis
	$(RACE_TEST) -run 'TestReplicasAgree/round_0|TestAStalePeekNeverSeesHalfAnEntry|TestPreparingALargeShard' ./fsm

.PHONY: lint
lint: ## check the formatting, and run go vet, also for macOS, and staticcheck
	@test -z "$$(gofmt -l $(GO_FILES))" || { echo "run make fmt to format these files:"; gofmt -l $(GO_FILES); exit 1; }
	$(NICE) $(GO) vet -tags check,soak,release,hosts,vms ./...
	GOOS=darwin GOARCH=arm64 $(NICE) $(GO) vet -tags check,soak,release,hosts,vms ./...
	$(STATICCHECK) -tags check,soak,release,hosts,vms ./...

.PHONY: unit
unit: ## test the packages that no other target tests
	$(NICE) $(TEST) -timeout 20m $(call except,./...,./cluster-test $(NODES))

.PHONY: nodes
nodes: ## test the commands, and the packages whose tests start many nodes
	$(TEST) -timeout 20m $(NODES)

.PHONY: repeat
repeat: build ## run each test of make nodes ten times, each in a process of its own; set PKG, RUN, TAGS, TIMES, COUNT, AT_ONCE or BUSY
	GOFLAGS="$$GOFLAGS -tags=$(TAGS)" $(GO) run ./internal/test/repeat -run '$(RUN)' -times $(TIMES) -count $(COUNT) -at-once $(AT_ONCE) -busy $(BUSY) $(PKG)

.PHONY: guarantees
guarantees: ## test the README's guarantees on real processes
	$(TEST) ./cluster-test

.PHONY: race
race: ## test the concurrent packages with the race detector; RACE=./httpapi tests another one
	$(RACE_TEST) -p $(PACKAGES) -timeout 20m -skip '^($(BULK))$$' $(RACE)

.PHONY: cluster
cluster: ## test real and simulated clusters with faults, proxies and the last release
	@# One package per processor, as by default. Each runs several clusters, and more would starve each other.
	$(TEST) -timeout 50m -skip '^($(TIMEOUT_TESTS))$$' $(call only,$(call tagged_files,./cluster-test))

# No request may exceed the timeouts in the manual's configurations, so nothing else may run.
TIMEOUT_TESTS = TestAProxyKeepsItsConnectionsAndOutlastsAnOutage|TestEnvoyWorksAsThePageSays
.PHONY: timeouts
timeouts: ## send crowds through the proxies and Envoy while nodes pause and die
	$(TEST) -tags check -run '^($(TIMEOUT_TESTS))$$' ./cluster-test/proxies

# go test caches the result of a whole run. So tests that are slow, and read other files than their neighbors, run apart.
DOWNLOAD_TESTS = Generated|EachFramework|GitURL|HoldAModuleBack|TheImage
.PHONY: docs downloads
docs: ## check the docs against the program
	$(NICE) $(TEST) -timeout 20m -tags check -skip '$(DOWNLOAD_TESTS)' ./internal/test/doctest

downloads: ## test the generated clients, the web frameworks, the image and the installation from git
	$(NICE) $(TEST) -timeout 20m -tags check -run '$(DOWNLOAD_TESTS)' ./internal/test/doctest

.PHONY: tagged
tagged: ## run the remaining tests with the build tag check, which need a browser, Redis or other programs
	$(TEST) -timeout 20m $(call only,$(filter-out ./cluster-test/% ./sdk/% ./internal/test/doctest/%,$(call tagged_files,.)))

SDK_TEST       = $(TEST) -tags check -timeout 50m
NODE_TESTS     = TestTheNodePackagePasses
PYTHON_TESTS   = TestThePythonPackagePasses
SCENARIO_TESTS = TestScenarios|TestATLSMistake|TestTheApplicationWithstands
.PHONY: sdk node python scenarios guides
sdk: node python scenarios guides ## run the next four targets
node: ## lint and test the package for Node.js
	$(SDK_TEST) -run '$(NODE_TESTS)' ./sdk

python: ## lint and test the package for Python
	$(SDK_TEST) -run '$(PYTHON_TESTS)' ./sdk

scenarios: ## run the scenarios that all clients must pass
	$(SDK_TEST) -run '$(SCENARIO_TESTS)' ./sdk

guides: ## install the packages for Node.js and Python, and run the manual's examples in all languages
	$(SDK_TEST) -skip '$(NODE_TESTS)|$(PYTHON_TESTS)|$(SCENARIO_TESTS)|$(PROVIDER_TEST)|$(OUTAGE_TEST)' ./sdk

# Several steps would otherwise install these at the same time. Without npm, their tests say so.
.PHONY: modules
modules:
	! command -v npm >/dev/null || $(MAKE) sdk/node/node_modules/.package-lock.json

# Their calls must be on time, so nothing else may run.
PROVIDER_TEST = TestWorkersShareA(Provider|Model)
OUTAGE_TEST   = TestEveryFrontEndFollowsTheTableOfOutages
.PHONY: provider
provider: ## let workers in three languages share a strict provider
	$(SDK_TEST) -run '^$(PROVIDER_TEST)$$' ./sdk

.PHONY: outages
outages: ## run the table of docs/outages.md through every way in
	$(SDK_TEST) -run '^$(OUTAGE_TEST)$$' ./sdk

DEPLOY_INPUTS = bin/rlstore deploy .github Makefile internal/make LICENSE httpapi/dashboard/static/lib \
	Dockerfile docs/kubernetes.md
.PHONY: deployment
deployment: build ## test the Helm chart and the packages
	export DEPLOY_INPUTS=$$(find $(DEPLOY_INPUTS) -type f | sort | xargs cksum | cksum) && cd deploy && $(NICE) $(TEST) .

.PHONY: overlay
overlay:
	$(GO) run ./cluster-test/sim/overlay -o bin/_overlay

.PHONY: sim
sim: overlay ## simulate clusters with random faults; SIM_SEEDS=1-1000 sets how many
	RLSTORE_SIM_SEEDS=$(SIM_SEEDS) $(GO) test -tags check -overlay "$$PWD/bin/_overlay/overlay.json" -count 1 -timeout 0 -v -run TestSeeds ./cluster-test/sim

.PHONY: faults
faults: ## run real clusters with random faults; set FAULTS_RUNS, FAULTS_LENGTH or FAULTS_SEED
	TEST_SEED=$(or $(FAULTS_SEED),$$RANDOM$$RANDOM) $(GO) test -tags check -count 1 -timeout 0 -v ./cluster-test/faults -length $(FAULTS_LENGTH) -runs $(FAULTS_RUNS)

# This is twice as fast as go test -fuzz, because it measures the coverage of our own code only.
.PHONY: fuzz
fuzz: ## run each fuzz test for 10s; FUZZTIME=1m or 1000000x changes that
	@failed=0; dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; module=$$($(GO) list -m); cache=$$($(GO) env GOCACHE)/fuzz; \
	while IFS=: read -r file func; do \
		pkg=$$(dirname "$$file"); name=$${func#func }; bin=$$dir/$${pkg//\//_}.test; log=$$dir/log; \
		printf '%-18s %-20s ' "$$pkg" "$$name"; \
		if { [ -x "$$bin" ] || $(GO) test -tags check,soak -c -gcflags="$$module/...=-d=libfuzzer" -o "$$bin" "./$$pkg"; } >"$$log" 2>&1 && \
			(cd "$$pkg" && "$$bin" -test.run '^$$' -test.fuzz "^$$name\$$" -test.fuzztime $(FUZZTIME) -test.fuzzcachedir "$$cache/$$module/$$pkg") >"$$log" 2>&1; then \
			sed -n 's/^fuzz: elapsed: \([^,]*\), execs: \([0-9]*\) .*new interesting: \([0-9]*\).*/\2 executions in \1, \3 new inputs/p' "$$log" | tail -n 1; \
		else \
			echo FAILED; cat "$$log"; failed=1; \
		fi; \
	done < <(grep -rEo --exclude-dir=node_modules --include='*_test.go' '^func Fuzz[A-Za-z0-9]+' . | sed 's|^\./||' | sort); \
	exit $$failed

.PHONY: screenshots
screenshots: ## take pictures of the dashboard in bin/screenshots, and update those of the docs
	mkdir -p bin/screenshots
	$(GO) test -tags check ./httpapi/dashboard -count 1 -run Screenshots -screenshots "$$PWD/bin/screenshots"
	cp bin/screenshots/{dashboard-light,dashboard-dark,key,ban,reset,usage}.png docs/images

.PHONY: cover
cover: ## write the test coverage to cover.html
	$(GO) test -coverpkg=./... -coverprofile=cover.out ./...
	$(GO) tool cover -html=cover.out -o cover.html
	$(GO) tool cover -func=cover.out | tail -n 1
