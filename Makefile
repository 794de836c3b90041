# Start with make dev or make test. make help lists all targets.

.PHONY: dev
dev: build ## build bin/rlstore, and run three nodes until Ctrl-C
	@echo 'For the commands below, first run this in a second terminal: export PATH="$(CURDIR)/bin:$$PATH"'
	bin/rlstore dev

.PHONY: test
test: ## run the tests that need only Go
	@echo "The first run compiles everything, which takes a few minutes. Later runs repeat only what a change can affect."
	@$(SUITE) "build libraries" then "guarantees nodes" unit

.PHONY: build
build: ## build bin/rlstore
	@# go build would touch a program that is up to date, and go test would then repeat the tests that run it.
	@test "$$(GOBIN="$$PWD/bin" $(GO) list -f '{{.Stale}}' ./cmd/rlstore)" = false || \
		{ echo "Compiling bin/rlstore. The first time, that takes a few minutes."; $(GO) build -o bin/rlstore ./cmd/rlstore; }

.PHONY: check
check: ## run the linters, the race detector, and the tests that are slow or need other programs
	@# With the race detector, elections time out if much else runs on two cores. They also do if more than two
	@# steps start clusters at once. The step cluster would starve pytest, whereas node mostly waits.
	@$(SUITE) build modules then race "lint deployment docs downloads" \
		then cluster node then tagged "python scenarios guides" then "provider outages timeouts"

.PHONY: release-check
release-check: ## before a release, test the data of all older ones, the last one's own tests, the checkers, and real hosts; needs root
	@$(SUITE) "build modules long releases oldtests hosts vms"

.PHONY: fmt
fmt: ## format the Go files
	gofmt -w $(GO_FILES)

.PHONY: clean
clean: ## remove everything that these targets have built
	rm -rf bin dist sdk/node/dist sdk/node/node_modules sdk/python/build cover.out cover.html

.DEFAULT_GOAL := help
.PHONY: help
help: ## list these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

include internal/make/settings.mk
include internal/make/tests.mk
include internal/make/bench.mk
include internal/make/release.mk
