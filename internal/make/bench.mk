# Measurements; see bench/README.md.

.PHONY: regions
regions: ## measure edges that are 80 ms away from their cluster
	$(GO) test -tags check -count 1 -v -run TestFigures ./cluster-test/regions -figures

.PHONY: bench
bench: ## run benchmarks; BENCH=REGEXP selects some
	$(GO) test -tags check -run '^$$' -bench '$(BENCH)' -benchmem ./...

.PHONY: compare
compare: ## compare with Redis 8.8, etcd and the last release; COMPARE sets flags, such as "-measure failures"
	bench/compare/compare.sh $(COMPARE)

.PHONY: features
features: build ## measure each feature through each interface at two sizes, and the Node.js middleware; FEATURES sets flags, such as "-only CLI"
	cd sdk/node && npm ci --silent && node build.mjs
	$(GO) run ./bench/features -python $(PYTHON) $(FEATURES)

.PHONY: scale
scale: build ## measure 3, 6 and 9 nodes; SCALE sets flags, such as "-parts buckets"
	$(GO) run ./bench/scale $(SCALE)

.PHONY: fleet
fleet: ## simulate 1,000 edges in front of one cluster; FLEET sets flags, such as "-limit 1000"
	$(GO) run ./bench/fleet $(FLEET)
