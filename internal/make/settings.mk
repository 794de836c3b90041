# Defaults, and what makes builds and tests faster.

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

# With the same settings everywhere, all targets share their compiled packages. Only the race detector needs cgo.
export CGO_ENABLED = 0
race soakrace: export CGO_ENABLED = 1
# The race detector would otherwise sleep for a second at the end of each test program.
race soakrace: export GORACE = atexit_sleep_ms=0
# Most heaps in tests are tiny, so by default the garbage collector would run all the time.
unit nodes repeat guarantees race cluster tagged docs downloads releases long soakrace: export GOGC = 300
# Compiling takes much of the time. It is faster with less garbage collection, and without data for debuggers. Inlining
# doubles the time for go-redis, which rlstore itself doesn't use. With -trimpath, all checkouts share compiled packages.
FAST_BUILDS = -trimpath '-toolexec=env GOGC=400' -gcflags=all=-dwarf=false '-gcflags=github.com/redis/go-redis/...=-dwarf=false -l'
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
# Work that never waits lets clusters go first, because they cost CPU time for as long as they run. Any nicer,
# and it would starve on a busy machine.
NICE = nice -n 5
# How many packages make race tests at once. It exceeds the CPUs, because many tests wait.
PACKAGES = $$(($$(getconf _NPROCESSORS_ONLN) + 1))

MAKEFLAGS += --no-print-directory

# Some recipes need bash for pipefail and <().
SHELL       := bash
.SHELLFLAGS := -o pipefail -c
