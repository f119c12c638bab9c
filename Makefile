GO ?= go

# These settings shorten the first build; docs/contributing.md has what each saves. They are exported so that builds and tests share the build cache.
# For a debugger, use plain "go build".
#  - Our stores do not use Zstandard, so Pebble gets the Go implementation that the binary has anyway, instead of compiling the C library.
#  - Libraries that do not process records, or only rarely, are compiled without inlining.
#  - The compiler and the linker collect garbage only when they near 1 GiB. They run at a low priority, so that they do not starve running tests.
#  - -trimpath makes the build independent of the checkout's directory.
NOT_INLINED := github.com/goccy github.com/leodido github.com/minio/minio-go github.com/colinmarc github.com/jcmturner github.com/twmb/avro \
  github.com/twmb/franz-go/pkg/kadm github.com/bufbuild github.com/gogo github.com/getsentry github.com/pingcap go.uber.org/zap github.com/miekg
export GOFLAGS := $(shell $(GO) env GOFLAGS) '-toolexec=nice env GOGC=off GOMEMLIMIT=1GiB' -trimpath -tags=pebblegozstd -gcflags=all=-dwarf=false \
  $(foreach prefix,$(NOT_INLINED),'-gcflags=$(prefix)/...=-l -dwarf=false')
export CGO_CFLAGS ?= -O1
TEST_TAGS := -tags invariants,pebblegozstd

.PHONY: build
build: # bin/millrace
	$(GO) build -ldflags=-w -o bin/millrace ./cmd/millrace

.PHONY: run
run: build # three nodes, real flights, live views: about a minute
	bin/millrace demo

# Random tests draw the same cases each time; with 0, new ones: RAPID_SEED=0 go test ./ring -rapid.checks=100000
export RAPID_SEED ?= 1

# The concurrent packages also run with the race detector. It makes them ten times slower, so they run with -short.
RACED := ./views ./views/scheduler ./views/shipping ./partition ./partition/tiering ./coordinator ./node ./cluster/reading ./session/... ./test/features/scenarios ./test/features/jobs ./client \
  ./server/console ./server/grpcserver ./server/httpingest ./server/kafka ./server/listener ./server/pgwire ./server/registry \
  ./cluster/commits ./cluster/ingest ./cluster/journal

# Black-box tests whose nodes are the real binary with the race detector. Together they use every protocol, the audit log, alert delivery and queues.
RACED_BINARY := -run '^Test(RefusalsOfEveryProtocolAreAudited|InsertOnlyRace|RejectedAlertIsReportedAndDeliveredLater|BankSurvivesCrashes|ShareGroupWorksOnQueue|Worker)$$' \
  ./test/features/privileges ./test/features/queues ./test/features/grpcapi

# Tests of clusters mostly wait for ticks and timeouts, so more packages run at once than there are cores.
JOBS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 1)))
TEST := $(GO) test -json -vet=off -p $(JOBS) -parallel 4

# test/kit/summary prints the results and, last, what was skipped. A pipe hides the exit status of go test, so a failure is passed on as an event.
FAILED := echo '{"Action": "fail", "Package": "go test"}'
SUMMARY := $(GO) run ./test/kit/summary

# The binaries are built first, so that no test occupies a job while it waits for them, and no package has to check whether they are current.
BINARIES := MILLRACE_BINARY=$(CURDIR)/bin/millrace-test MILLRACE_FAULTY_BINARY=$(CURDIR)/bin/millrace-test-faulty

.PHONY: test-binaries
test-binaries:
	@MILLRACE_BINARY= MILLRACE_FAULTY_BINARY= $(GO) test -vet=off $(TEST_TAGS) -count=1 -timeout 1h -run '^TestBinaries$$' ./test/kit/process

# make test has no tag of its own, so it reuses what make build has compiled. The packages that take the longest start first.
# Its flags let go test reuse the results of unchanged packages. The black-box tests always run, because make build touches the binary.
MAIN_PATHS = -run '^($(shell awk '/^[a-z]/ { for (i = 2; i <= NF; i++) printf "%s%s", n++ ? "|" : "", $$i }' test/main-paths.txt))$$' \
  $(addprefix ./test/,$(shell awk '/^[a-z]/ { print $$1 }' test/main-paths.txt))
UNITS = $(filter-out $(shell $(GO) list -m)/test/%,$(shell $(GO) list -e -find ./storage ./views ./node ./...))

.PHONY: test
test: build # the unit tests, and each feature's main path on the binary; needs only Go, a C compiler and make
	@echo "running the unit tests and the tests in test/main-paths.txt"
	@export MILLRACE_BINARY=$(CURDIR)/bin/millrace MILLRACE_FAULTY_BINARY=only-built-by-make-test-long; \
	{ $(TEST) -timeout 30m -short $(MAIN_PATHS) || $(FAILED); \
	  $(TEST) -timeout 30m -short -skip '^TestDeliberateFaults$$' $(UNITS) || $(FAILED); } | $(SUMMARY)

# The chaos test runs alone: beside other clusters, its replicas cannot catch up after a fault.
.PHONY: test-long
test-long: test-binaries # all tests that need no other server, with the assertions of the tag invariants
	@{ $(BINARIES) $(TEST) -timeout 30m $(TEST_TAGS) -skip '^Test(DeliberateFaults|Chaos)$$' \
	    $(filter-out %/test/features/browser,$(shell $(GO) list -e -find ./test/... ./views ./storage ./node ./...)) || $(FAILED); \
	  $(BINARIES) $(TEST) -timeout 30m $(TEST_TAGS) -run '^TestChaos$$' ./test/faults/chaos || $(FAILED); } | $(SUMMARY)

.PHONY: test-browser
test-browser: test-binaries # the console in Chromium
	@{ $(BINARIES) $(TEST) -timeout 30m $(TEST_TAGS) ./test/features/browser || $(FAILED); } | $(SUMMARY)

# The race detector ignores C code, which is therefore compiled without optimization.
RACE := CGO_CFLAGS=-O0 GORACE=atexit_sleep_ms=0 $(TEST) -timeout 30m -race -exec 'env "CGO_CFLAGS=$(CGO_CFLAGS)"'

.PHONY: test-race
test-race: # the concurrent packages with the race detector, for which everything is compiled a second time
	@{ $(RACE) -short $(RACED) || $(FAILED); $(RACE) $(RACED_BINARY) || $(FAILED); } | $(SUMMARY)

.PHONY: test-all
test-all: # everything: the slow tests, more seeds and larger inputs, planted mistakes, the upgrade, and all real servers
	MILLRACE_TEST_ALL=1 $(MAKE) --keep-going test-long test-browser test-race faults test-upgrade test-promql test-systems ALL=1

QUICK := ./internal/access ./catalog ./coordinator ./dataflow/... ./plan/... ./record/... ./ring ./sql/... ./cluster/ingest ./service/audit ./service/monitor ./service/sinks ./service/sources ./session/...

.PHONY: quick
quick: # within a minute once the build cache is warm: formatting, compilation, and the short tests of SQL, the engine and the catalog
	@test -z "$$(gofmt -l . | tee /dev/stderr)"
	$(GO) build -o /dev/null ./node ./connect/all ./cmd/agent ./cluster/backup/...
	@{ $(TEST) -short $(QUICK) || $(FAILED); } | $(SUMMARY)

# The packages that take the longest start first.
SYSTEM_PACKAGES = ./test/oracles/tools ./connect/postgres ./test/features/brokers $(sort $(dir $(shell grep -rl --include='*_test.go' '^func TestSystem' .)))

.PHONY: test-systems
test-systems: test-binaries # the tests against real servers, which it installs and starts; ALL=1 adds the slow ones and other versions. See test/kit/systems/README.md
	@{ $(BINARIES) MILLRACE_SYSTEMS=$(if $(ALL),all,standard) $(TEST) -timeout $(if $(ALL),3h,30m) $(TEST_TAGS) -count=1 -run '^TestSystem' $(SYSTEM_PACKAGES) || $(FAILED); } | $(SUMMARY)

.PHONY: test-systems-core
test-systems-core: SYSTEM_PACKAGES = ./test/features/sdk ./test/features/grpcapi ./record/protobuf ./connect/s3 ./connect/mysql ./connect/postgres ./test/features/privileges ./test/features/core ./connect/redis ./test/features/erasure ./connect/nats ./connect/mqtt ./cluster/backup
test-systems-core: test-systems # the part that CI runs

.PHONY: test-upgrade
test-upgrade: test-binaries # builds the previous release from git and upgrades a cluster of it under load; make test-all also runs its black-box tests against this binary
	$(BINARIES) $(GO) test -vet=off $(TEST_TAGS),upgrade -timeout 2h -count=1 -v -run '^Test(RollingUpgrade|Previous)' ./test/faults/upgrade

# It is a module of its own, because Prometheus's test package links its whole database and the SDKs of three clouds.
.PHONY: test-promql
test-promql: # the tests of Prometheus's engine, over unsealed and sealed samples
	$(GO) test -C test/oracles/prometheus/engine -vet=off $(TEST_TAGS) -count=1 .

.PHONY: faults
faults: # after a change of coordinator, partition, views/progress, dataflow/inherit or a simulation: whether these find mistakes that are put in on purpose
	$(GO) test -vet=off $(TEST_TAGS) -v -timeout 1h -run '^TestDeliberateFaults$$' ./coordinator ./partition ./partition/replica ./views/progress ./dataflow/inherit ./test/faults/simulation ./test/faults/chaos

SIZES ?= 3,12,100

.PHONY: simulate-scale
simulate-scale: # the traffic of simulated clusters of SIZES nodes; 100 need 13 GB, and more than half an hour. See views/DESIGN.md
	$(GO) test -C test/faults/simulation -vet=off -count=1 -timeout 0 -run '^TestScale$$' -scale.nodes $(SIZES)

DURATION ?= 2m
NODES ?= 3
SEED ?= 0
RUNS ?= 1
FAULTS ?=
POWER ?=

.PHONY: chaos
chaos: # disturb a cluster and check all it says; DURATION, NODES, SEED, RUNS, FAULTS=kill,cut,..., POWER=1, ARCHIVE=1, PREVIOUS=binary
	$(GO) run ./test/faults/chaos -duration $(DURATION) -nodes $(NODES) -seed $(SEED) -runs $(RUNS) -faults "$(FAULTS)" $(if $(POWER),-power) $(if $(ARCHIVE),-archive) -previous "$(PREVIOUS)"

WORKLOAD ?=

.PHONY: simulate
simulate: # random workloads and faults on simulated clusters, on all cores; DURATION, SEED, WORKLOAD=file; see test/faults/simulation/DESIGN.md
	$(GO) test -C test/faults/simulation -vet=off $(TEST_TAGS) -count=1 -timeout 0 -run '^TestSimulate$$' -duration $(DURATION) -seed $(SEED) -workload "$(abspath $(WORKLOAD))" $(FLAGS)

.PHONY: simulate-commit
simulate-commit: # the same for three minutes, with seeds that the commit determines
	$(MAKE) simulate DURATION=3m SEED=$$((0x$$(git rev-parse HEAD | cut -c1-8) + 1)) FLAGS='-shrink 1m'

.PHONY: expensive
expensive: build # generated views and queries that try to take a node past its memory; DURATION, SEED, FLAGS="-memory 768"
	MILLRACE_BINARY=$(CURDIR)/bin/millrace $(GO) test -C test/features/isolation -vet=off -count=1 -timeout 0 -v -run '^TestExpensiveWorkloads$$' -duration $(DURATION) -seed $(SEED) $(FLAGS)

.PHONY: soak
soak: DURATION = 30m
soak: build # whether anything grows on three nodes under a steady load; DURATION (at least 10m), KILL=10m kills a node that often
	MILLRACE_BINARY=$(CURDIR)/bin/millrace $(GO) test ./test/faults/soak -run TestSoak -v -count=1 -timeout 0 -duration $(DURATION) $(if $(KILL),-kill $(KILL))

# With -trimpath, cached output of cgo names the checkout that built it first, and vet reads the source there. -I gives each checkout its own entry.
.PHONY: vet
vet: # formatting and vet, with the tests' tags so that packages are compiled once for both
	@test -z "$$(gofmt -l . | tee /dev/stderr)"
	$(GO) vet '-gcflags=./cmd/millrace=-I "$(CURDIR)"' $(TEST_TAGS),upgrade,pictures,bench ./...

.PHONY: lint
lint: vet # staticcheck, and the client for other operating systems
	$(GO) tool staticcheck $(TEST_TAGS),upgrade,pictures,bench ./...
	GOOS=windows $(GO) build ./client
	GOOS=darwin $(GO) build ./client

.PHONY: proto
proto: # generated code under proto/, after a change of a .proto
	$(GO) run ./internal/protogen

BENCH := $(GO) run ./test/bench

.PHONY: bench bench-list
bench: bench-basics # about fifteen minutes; writes bench.json
bench-list: # the benchmarks, with their durations and flags
	@$(BENCH) list

bench-%: build # one benchmark of bench-list, with FLAGS
	$(BENCH) $* $(FLAGS)

# The previous release, built from git as bin/millrace is.
RELEASE := 14ea9513
RELEASED := bin/millrace-release-$(RELEASE)
comma := ,
$(RELEASED):
	dir=$$(mktemp -d) && trap 'rm -r $$dir' EXIT && git archive $(RELEASE) | tar -x -C $$dir && $(GO) build -C $$dir -ldflags=-w -o $(CURDIR)/$@ ./cmd/millrace

.PHONY: bench-quick
bench-quick: build $(if $(PAIRED),$(RELEASED)) # within one minute; PAIRED=1 instead compares the CPU time for each record with the previous release, and fails if it has grown: five minutes
	$(BENCH) $(if $(PAIRED),defaults -quick -peers=false -only views$(comma)queried$(comma)plain -baseline $(RELEASED),quick)

.PHONY: bench-defaults
bench-defaults: build $(RELEASED) # beside the previous release; without FLAGS, Nexmark beside Flink follows
	$(BENCH) defaults -baseline $(RELEASED) $(FLAGS)
	$(if $(FLAGS),,$(BENCH) pipeline -events 2000000 -out bin/pipeline.json)

.PHONY: bench-serving
bench-serving: build # without FLAGS, the first runs of TPC-H follow
	$(BENCH) serving $(FLAGS)
	$(if $(FLAGS),,$(BENCH) firstscan)

.PHONY: bench-joins
bench-joins: build # without FLAGS, TPC-H's views follow; they also do with FLAGS=-peers, which adds DBSP and Flink
	$(BENCH) joins $(FLAGS)
	$(if $(filter-out -peers,$(FLAGS)),,$(BENCH) tpchviews $(FLAGS) -scale 0.05 -queries 3$(comma)5$(comma)7$(comma)8$(comma)9$(comma)10$(comma)21 && $(BENCH) tpchviews)

.PHONY: bench-history
bench-history: build # without FLAGS, TPC-H follows
	$(BENCH) history $(FLAGS)
	$(if $(FLAGS),,$(BENCH) tpch)

.PHONY: differential
differential: build # generated queries as live views against PostgreSQL 15; FLAGS="-postgres DSN -duration 1h", -nodes 3 for real processes
	$(GO) run ./test/oracles/differential $(FLAGS)

BROKER ?= 127.0.0.1:9092

.PHONY: clients
clients: # real clients of Kafka's protocol against BROKER, in a table; see test/oracles/clients/README.md
	test/oracles/clients/run $(BROKER)

.PHONY: package
package: # dist/: a .deb, a tarball, a container image and a Helm chart, for this machine's architecture; minutes, as C code is compiled anew
	CGO_CFLAGS=-O2 $(GO) run -C packaging/build .

.PHONY: package-test
package-test: # whether Kubernetes takes the Helm chart
	$(GO) test -C packaging/charttest .

.PHONY: pictures
pictures: build # docs/pictures, from the demo's console; needs Chromium
	MILLRACE_BINARY=$(CURDIR)/bin/millrace $(GO) test -v -count=1 -tags pictures,pebblegozstd -run '^TestPictures' ./test/features/browser
