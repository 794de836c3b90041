GO          ?= go
STATICCHECK  = GOGC=400 $(NICE) $(GO) run honnef.co/go/tools/cmd/staticcheck@v0.8.2
FUZZTIME    ?= 10s
FAULTS_SEED   ?=
FAULTS_LENGTH ?= 2m
FAULTS_RUNS   ?= 1
SIM_SEEDS   ?= 1-200
SOAK_LENGTH ?= 1h
TEST_FLAGS  ?=
PKG         ?= $(NODES)
RUN         ?= .
TAGS        ?=
TIMES       ?= 10
COUNT       ?= 1
AT_ONCE     ?= 4
BUSY        ?= 0
BENCH       ?= .
SCALE       ?=
PYTHON      ?= python3
SDK_DIST    ?= dist
VERSION      = $(shell sed -n 's/^const release = "\(.*\)"/\1/p' server/version.go)

# Build tags divide the tests. make test has those without one, like go test ./..., and make check those with the tag check.
# The tag soak marks the tests of the checkers, which make long runs.
#
# $(call tagged_files,DIRS) lists the files with the tag check, and $(call only,FILES) selects their tests.
tagged_files = $(shell grep -rlE --exclude-dir=node_modules --include='*_test.go' '^//go:build check' $(1))
only = -tags check -run "^($$(sed -nE 's/^func ((Test|Fuzz|Example)[[:alnum:]_]*)\(.*/\1/p' $(1) | paste -sd '|' -))$$" $(sort $(dir $(1)))
# Their tests mostly wait for elections.
NODES = ./cmd/rlstore ./raftnode ./server ./edge
# In these packages, goroutines share memory. The tests of ./server also run the ports and the recorders of a whole node.
# Those that mostly wait come first, so that the processors are busy until the end.
RACE = ./raftnode ./server ./edge ./client ./raftnode/disk ./observe/webhook ./limiter ./rlsapi ./raftnode/reads \
       ./raftnode/mesh ./raftnode/bootstrap ./raftnode/clustertime ./raftnode/coalescer ./raftnode/group \
       ./raftnode/peers ./raftnode/replica ./client/internal/directory ./client/internal/transport ./client/rlcost \
       ./client/rlhttp ./internal/batcher ./internal/certs ./raftnode/archive ./limiter/overload
# These differ from their neighbors only in size, so the race detector leaves them to make test.
BULK = TestLargeBatchIsSplitIntoSeveralEntries|TestFailedEntryFailsOnlyItsOwnTakes
# $(call except,A,B) lists the packages of A that have tests and are not in B.
except = $$($(GO) list -find -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $(1) | grep -vxFf <($(GO) list -find $(2)))
# The packages with tests that do more, or run only, in make soak.
SOAK_PACKAGES = $$(grep -rlE --exclude-dir=node_modules --include='*_test.go' 'testutil\.Soak|^//go:build soak' . | xargs dirname | sort -u)
# Some npm packages contain Go files.
GO_FILES = $$(find . -name node_modules -prune -o -name '*.go' -print)

# With the same settings everywhere, all targets share their compiled packages. Only the race detector needs cgo.
export CGO_ENABLED = 0
race soakrace: export CGO_ENABLED = 1
# The race detector would otherwise sleep for a second at the end of each test program.
race soakrace: export GORACE = atexit_sleep_ms=0
# Most heaps in tests are tiny, so by default the garbage collector would run all the time.
unit nodes repeat guarantees race cluster tagged docs long soakrace: export GOGC = 300
# Compiling takes much of the time. It is faster with less garbage collection, and without data for debuggers. Inlining
# doubles the time for go-redis, which rlstore itself doesn't use.
FAST_BUILDS = '-toolexec=env GOGC=400' -gcflags=all=-dwarf=false '-gcflags=github.com/redis/go-redis/...=-dwarf=false -l'
# git refuses a clone of another user, as in a container, and Go would then fail to note the revision in the program.
NO_REVISION = $(shell git rev-parse HEAD >/dev/null 2>&1 || echo -buildvcs=false)
ifeq ($(findstring -toolexec,$(GOFLAGS)),)
PLAIN_GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null) $(NO_REVISION)
export GOFLAGS := $(PLAIN_GOFLAGS) $(FAST_BUILDS)
compare: export GOFLAGS := $(PLAIN_GOFLAGS)
endif
# make lint runs go vet, so the tests don't repeat it.
TEST = $(GO) test -vet=off $(TEST_FLAGS) $(TEST_OUTPUT)
# bbolt is built without checkptr, which would end the process when a test damages its file.
RACE_TEST = $(TEST) -race -gcflags='go.etcd.io/bbolt/...=-d=checkptr=0'
# Debian installs nginx and HAProxy here.
export PATH := $(PATH):/usr/sbin
# No test depends on a real disk, and many wait for fsync. So they use memory, if there are 4 GiB that can hold programs.
MEMORY = $(shell awk '$$2 == "/dev/shm" && $$4 !~ /noexec/' /proc/mounts 2>/dev/null | grep -q . && \
	df -Pk /dev/shm | awk 'NR == 2 && $$4 > 4 * 2^20 {print $$6}')
test check repeat soak long: export TMPDIR := $(or $(TMPDIR),$(MEMORY),/tmp)
# Work that never waits lets clusters go first, because they cost processor time for as long as they run. Any nicer,
# and it would starve on a busy machine.
NICE = nice -n 5
# How many packages make race tests at once. It exceeds the processors, because many tests wait.
PACKAGES = $$(($$(getconf _NPROCESSORS_ONLN) + 1))

.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

.PHONY: help
help: ## list these targets
	@awk -F ':.*## ' '/^[a-z]+:.*## / {printf "  %-10s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/rlstore
	@# go build would touch a program that is up to date, and go test would then repeat the tests that run it.
	@test "$$(GOBIN="$$PWD/bin" $(GO) list -f '{{.Stale}}' ./cmd/rlstore)" = false || \
		{ echo "Compiling bin/rlstore. The first time, that takes a few minutes."; $(GO) build -o bin/rlstore ./cmd/rlstore; }

.PHONY: dev
dev: build ## build bin/rlstore, and run three nodes until Ctrl-C
	@echo 'For the commands below, first run this in a second terminal: export PATH="$(CURDIR)/bin:$$PATH"'
	bin/rlstore dev

# $(call binary,OS,ARCH) builds a reproducible binary in dist/.
binary = GOOS=$(1) GOARCH=$(2) $(GO) build -trimpath -ldflags=-s -o dist/rlstore-$(1)-$(2) ./cmd/rlstore

.PHONY: release
release: ## build reproducible binaries and archives for Linux and macOS in dist/
	@[[ -z "$$RELEASE_TAG" || $$RELEASE_TAG == v$(VERSION) ]] || \
		{ echo "$$RELEASE_TAG would report its version as $(VERSION); change server/version.go, and tag again"; exit 1; }
	GOOS=windows $(GO) build ./client/... # nodes don't run there, but clients do
	rm -rf dist
	for os in linux darwin; do for arch in amd64 arm64; do $(call binary,$$os,$$arch) || exit; done; done
	for binary in dist/*; do deploy/package/archive.sh $$binary || exit; done
	cd dist && sha256sum rlstore-* >SHA256SUMS

.PHONY: packages
packages: release ## also build packages for Debian, Red Hat, Node.js and Python in dist/
	$(MAKE) deb rpm sdkdist
	cd dist && sha256sum rlstore* >SHA256SUMS

.PHONY: oldtests
oldtests: build sdk/node/node_modules/.package-lock.json ## before a release, run the last one's tests against this code
	PYTHON=$(PYTHON) cluster-test/compat/old-tests.sh $(RELEASE)

.PHONY: vulncheck
vulncheck: ## look for known vulnerabilities; this asks Go's database on the internet
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...

ARCHS = amd64 arm64
.PHONY: deb rpm
deb: ## build only the packages for Debian in dist/; ARCHS=amd64 leaves out arm64
rpm: ## build only the packages for Red Hat in dist/
deb rpm:
	for arch in $(ARCHS); do \
		$(call binary,linux,$$arch) && deploy/package/build.sh dist/rlstore-linux-$$arch $$arch $(VERSION) dist $@ || exit; \
	done

.PHONY: sdkdist tarball wheel
sdkdist: tarball wheel ## build only the packages for Node.js and Python in dist/

tarball: sdk/node/node_modules/.package-lock.json ## build only the package for Node.js in dist/
	mkdir -p $(SDK_DIST)
	cd sdk/node && npm pack --pack-destination $(abspath $(SDK_DIST))

wheel: ## build only the package for Python in dist/
	rm -rf sdk/python/build # or the wheel could get files from an earlier build
	$(PYTHON) -m pip wheel --no-deps --wheel-dir $(SDK_DIST) ./sdk/python

# npm writes this file at the end of an installation.
sdk/node/node_modules/.package-lock.json: sdk/node/package-lock.json
	cd sdk/node && npm ci --prefer-offline --ignore-scripts --no-audit --no-fund --no-update-notifier

SUITE = MAKE="$(MAKE)" $(GO) run ./internal/test/suite

.PHONY: test
test: ## run the tests that need only Go
	@echo "The first run compiles everything, which takes a few minutes. Later runs repeat only what a change can affect."
	@$(SUITE) "build libraries" then "guarantees nodes" unit

# The steps of make test run side by side, and each would otherwise compile these.
.PHONY: libraries
libraries:
	$(GO) build github.com/go-redis/redis_rate/v10 go.uber.org/goleak ./client/rltest ./cluster-test/process

.PHONY: check
check: ## run the linters, the race detector, and the tests that are slow or need other programs
	@# With the race detector, elections time out if much else runs on two cores.
	@$(SUITE) build then race "lint deployment" then "sdk cluster" "docs tagged" then provider then outages then timeouts

.PHONY: soak
soak: overlay long soakrace ## run the tests that make test and make check leave out, then try new seeds for an hour, or for SOAK_LENGTH
	$(GO) run ./cluster-test/soak -length $(SOAK_LENGTH) $(SOAK)

.PHONY: long
long: ## test the checkers, and run the random searches at their full length with fixed seeds
	TEST_SOAK=1 $(TEST) -tags check,soak -timeout 30m $(SOAK_PACKAGES)

# These share too little memory to be in RACE. Of the state machine's tests, only two write snapshots or peek while entries
# are applied.
.PHONY: soakrace
soakrace:
	$(RACE_TEST) ./dashboard ./internal/test/ways ./respapi
	$(RACE_TEST) -run 'TestReplicasAgree/round_0|TestAStalePeekNeverSeesHalfAnEntry' ./fsm

.PHONY: lint
lint: ## check the formatting, and run go vet, also for macOS, and staticcheck
	@test -z "$$(gofmt -l $(GO_FILES))" || { echo "run make fmt to format these files:"; gofmt -l $(GO_FILES); exit 1; }
	$(NICE) $(GO) vet -tags check,soak ./...
	GOOS=darwin GOARCH=arm64 $(NICE) $(GO) vet -tags check,soak ./...
	$(STATICCHECK) -tags check,soak ./...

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
	$(RACE_TEST) -p $(PACKAGES) -skip '^($(BULK))$$' $(RACE)

.PHONY: cluster
cluster: ## test real and simulated clusters with faults, proxies and old releases
	@# One package per processor, as by default. Each runs several clusters, and more would starve each other.
	$(TEST) -timeout 30m -skip '^($(TIMEOUT_TESTS))$$' $(call only,$(call tagged_files,./cluster-test))

# No request may exceed the timeouts in the manual's configurations, so nothing else may run.
TIMEOUT_TESTS = TestAProxyKeepsItsConnectionsAndOutlastsAnOutage|TestEnvoyWorksAsThePageSays
.PHONY: timeouts
timeouts: ## send crowds through the proxies and Envoy while nodes pause and die
	$(TEST) -tags check -run '^($(TIMEOUT_TESTS))$$' ./cluster-test/proxies

.PHONY: docs
docs: ## check the docs against the program
	$(NICE) $(TEST) -timeout 20m -tags check ./internal/test/doctest

.PHONY: tagged
tagged: ## run the remaining tests with the build tag check, which need a browser, Redis or other programs
	$(NICE) $(TEST) -timeout 20m $(call only,$(filter-out ./cluster-test/% ./sdk/% ./internal/test/doctest/%,$(call tagged_files,.)))

.PHONY: sdk
sdk: ## lint and test the packages for Node.js and Python
	$(TEST) -tags check -count 1 -timeout 30m -skip '^($(PROVIDER_TEST)|$(OUTAGE_TEST))$$' ./sdk

# Their calls must be on time, so nothing else may run.
PROVIDER_TEST = TestWorkersShareA(Provider|Model)
OUTAGE_TEST   = TestEveryWayInFollowsTheTableOfOutages
.PHONY: provider
provider: ## let workers in three languages share a strict provider
	$(TEST) -tags check -count 1 -run '^$(PROVIDER_TEST)$$' ./sdk

.PHONY: outages
outages: ## run the table of docs/outages.md through every way in
	$(TEST) -tags check -count 1 -run '^$(OUTAGE_TEST)$$' ./sdk

.PHONY: deployment
deployment: build ## test the Helm chart and the packages
	cd deploy && $(TEST) -count 1 .

.PHONY: overlay
overlay:
	$(GO) run ./cluster-test/sim/overlay -o bin/_overlay

.PHONY: sim
sim: overlay ## simulate clusters with random faults; SIM_SEEDS=1-1000 sets how many
	RLSTORE_SIM_SEEDS=$(SIM_SEEDS) $(GO) test -tags check -overlay "$$PWD/bin/_overlay/overlay.json" -count 1 -timeout 0 -v -run TestSeeds ./cluster-test/sim

.PHONY: faults
faults: ## run real clusters with random faults; set FAULTS_RUNS, FAULTS_LENGTH or FAULTS_SEED
	TEST_SEED=$(or $(FAULTS_SEED),$$RANDOM$$RANDOM) $(GO) test -tags check -count 1 -timeout 0 -v ./cluster-test/faults -length $(FAULTS_LENGTH) -runs $(FAULTS_RUNS)

.PHONY: regions
regions: ## measure edges that are 80 ms away from their cluster
	$(GO) test -tags check -count 1 -v -run TestFigures ./cluster-test/regions -figures

.PHONY: bench
bench: ## run benchmarks; BENCH=REGEXP selects some
	$(GO) test -tags check -run '^$$' -bench '$(BENCH)' -benchmem ./...

.PHONY: compare
compare: ## compare with Redis 8.8, etcd and the last release; COMPARE sets flags, such as "-measure distance"
	bench/compare/compare.sh $(COMPARE)

.PHONY: scale
scale: build ## measure 3, 6 and 9 nodes, and a split; SCALE sets flags, such as "-parts buckets"
	$(GO) run ./bench/scale $(SCALE)

.PHONY: fleet
fleet: ## simulate 1,000 edges in front of one cluster; FLEET sets flags, such as "-limit 1000"
	$(GO) run ./bench/fleet $(FLEET)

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
	$(GO) test -tags check ./dashboard -count 1 -run Screenshots -screenshots "$$PWD/bin/screenshots"
	cp bin/screenshots/{dashboard-light,dashboard-dark,key,ban,reset,usage}.png docs/images

.PHONY: fmt
fmt: ## format the Go files
	gofmt -w $(GO_FILES)

.PHONY: cover
cover: ## write the test coverage to cover.html
	$(GO) test -coverpkg=./... -coverprofile=cover.out ./...
	$(GO) tool cover -html=cover.out -o cover.html
	$(GO) tool cover -func=cover.out | tail -n 1

.PHONY: clean
clean: ## remove everything that these targets have built
	rm -rf bin dist sdk/node/dist sdk/node/node_modules sdk/python/build cover.out cover.html

# Some recipes need bash for pipefail and <().
SHELL       := bash
.SHELLFLAGS := -o pipefail -c
