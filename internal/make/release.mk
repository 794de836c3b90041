# Binaries and packages.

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

.PHONY: releases
releases: ## before a release, build all older ones, and test that their data opens
	$(TEST) -tags check,release -timeout 60m ./cluster-test/compat

.PHONY: oldtests
oldtests: build sdk/node/node_modules/.package-lock.json ## before a release, run the last one's tests against this code
	PYTHON=$(PYTHON) cluster-test/compat/old-tests.sh $(RELEASE)

.PHONY: hosts
hosts: ARCHS = $(shell dpkg --print-architecture)
hosts: deb ## before a release, follow the operator's pages on three hosts with systemd; needs root, and RUN selects tests
	cluster-test/hosts/run.sh dist/rlstore_$(VERSION)_$(ARCHS).deb -test.run '$(RUN)'

.PHONY: vms
vms: build ## before a release, test power cuts and a wrong clock on three virtual machines; needs root, and RUN selects steps
	cluster-test/vms/run.sh bin/rlstore -test.run '/$(RUN)'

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
