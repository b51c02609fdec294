# Start with `make run` and `make test`. `make help` lists the other targets.

export GO ?= go
BIN := bin
DATA ?= weir-data
GUARDED := ./internal/test/compattest $(dir $(wildcard ./cmd/*/internal/*/compat_test.go))
GOFUMPT := mvdan.cc/gofumpt@v0.12.0
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
VULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0

# Tests and benchmarks look for servers in bin/ first.
export PATH := $(CURDIR)/$(BIN):$(PATH):/usr/sbin

# docs/testing.md describes the tiers. A suite is a list of packages or a build tag.
TEST_TAGS := cluster,faults,servers,long
RELEASES := d0e41e2 5388857 ab25f500 97b3ac6d
NO_SINKS := noclickhouse,nokafka,nonats,nomysql,nootlp,nopostgres,nos3
SERVER_SINKS := $(foreach sink,clickhouse kafka mysql nats pg s3,./sinks/$(sink)sink/...)
# These tests run daemons in parallel, so the heavier targets take one package at a time, with -p 1.
WEIR_E2E := ./cmd/weir/e2e/...
WEIDA_E2E := ./cmd/weida/e2e/...
RECEIVERS := ./sinks/httpsink/receivertest
SENDERS := ./sources/httpsource/sendertest
BENCHMARKED = $(sort $(dir $(shell grep -rl --include='*_test.go' '^func Benchmark' .)))
# The race detector is ten times slower, so it runs where goroutines share state.
RACY := ./wab ./ingest ./drain/... ./sources/... ./sinks/filesink ./sinks/httpsink ./sinks/weidasink ./weida/... \
	./wab/internal/faults ./sinks/internal/flow ./clients/go ./internal/... ./cmd/internal/... ./cmd/weir/internal/... ./cmd/weida/internal/...
# On two threads, these packages' synctest timers have crashed the race detector (go.dev/issue/78156).
# It finds races from the order of events, so it works on one.
ONE_THREAD := ./weida/broker/wabstore ./weida/queue ./weida/weidaraft
# Tests skip vet because make lint runs it. GORACE disables the race detector's 1 s sleep at exit.
TEST_FLAGS := -vet=off -shuffle=on -timeout 60m
# The compiler and the linker spend less time on garbage; the tests collect it as usual.
TEST := env GOGC=400 $(GO) test -exec 'env -u GOGC' $(TEST_FLAGS)
export GORACE ?= atexit_sleep_ms=0
# A broker that is starved of CPU for seconds is presumed dead, so tests beside it yield to it.
BEHIND := nice -n 19
# $(call except,PACKAGES) lists all other packages.
except = $(filter-out $(shell $(GO) list $(1)),$(shell $(GO) list ./...))
# The packages whose tests do more without -short. make test runs the others whole.
TIERED = $(basename $(shell $(GO) list -test -f '{{.ImportPath}} {{.Deps}}' ./... | awk '$$1 ~ /\.test$$/ && /testtier/ { print $$1 }'))
# $(call tagged,PACKAGE) leaves out the tests that need no build tag, which make test-full runs.
tagged = -skip "^($$($(GO) test -vet=off -list ^Test $(1) | grep ^Test | paste -sd'|' -))$$" $(1)

.PHONY: vulnerabilities run build test test-short test-all test-race test-cluster test-wine test-weida test-vectors \
	faults faults-tools sinks-servers sinks-test docs release deb package-check clients lint lint-test demo simulate operator crash \
	recover-bench flakes fuzz compare chaos cluster-chaos test-system bench-smoke clean help receivers-servers \
	receivers sources-programs sources snapshots test-brokers test-servers frameworks once agents go-version test-others \
	test-full test-packages test-releases test-differential test-smoke test-32bit prerelease lint-platforms planted demo-fleet fleet

run: build ## build weir and run it with the default configuration (ARGS="--sink http …" adds flags)
	$(BIN)/weir run $(ARGS)

build: go-version ## build the binaries into bin/
	$(GO) build -o $(BIN)/ ./cmd/weir ./cmd/weida ./cmd/weir-bench

# go itself decides, because it may download the toolchain that go.mod asks for.
go-version:
	@$(GO) list -m >/dev/null || { echo "weir needs Go $$(sed -n 's/^go //p' go.mod) or later." \
		"Install it from https://go.dev/dl/, and put its bin directory first in your PATH." >&2; exit 1; }

test-short: go-version ## run the quick tests, without the end-to-end tests
	$(GO) test -short $(call except,$(WEIR_E2E) $(WEIDA_E2E))

test: go-version ## test every Go package and the binaries, with nothing but Go (PACKAGES=./wab selects)
	@$(GO) run ./internal/test/cmd/testrun $(GO) test -json $(TEST_FLAGS) -short -parallel 4 $(or $(PACKAGES),./...)

test-all: test ## run make test, test-full, test-race, test-cluster, test-wine and clients
	@$(MAKE) --no-print-directory test-others

test-others: build
	@$(MAKE) --no-print-directory -j2 -k -o build test-full test-cluster test-wine
	@$(MAKE) --no-print-directory -k -o build clients test-race

test-full: test-packages test-weida ## run the slow tests, and those that need other programs but no server

test-packages: go-version
	$(BEHIND) $(TEST) -p 3 -parallel 4 $(filter $(TIERED),$(call except,$(WEIDA_E2E) ./wab $(SERVER_SINKS) $(RECEIVERS) $(SENDERS)))

test-race: ## run the quick tests of the concurrent packages under the race detector
	$(TEST) -race -short $(filter-out $(shell $(GO) list $(ONE_THREAD)),$(shell $(GO) list $(RACY)))
	$(TEST) -race -short -cpu 1 $(ONE_THREAD)

test-weida:
	$(TEST) -p 1 $(WEIDA_E2E)

test-cluster: ## test the cluster code under the race detector
	$(TEST) -race -tags cluster ./weida/cluster/... ./cmd/weida/internal/...

test-system: sinks-servers sources-programs faults-tools ## run each suite that needs real servers or root, briefly
	@CI=true $(MAKE) --no-print-directory -k test-brokers test-servers
	CI=true FAULTS=$${FAULTS:-10} $(TEST) -count=1 -parallel 4 -tags faults,servers -p 1 $(call tagged,$(WEIR_E2E))

test-brokers:
	$(TEST) -count=1 -race -parallel 8 -tags cluster,faults,servers -p 1 $(call tagged,$(WEIDA_E2E))

test-servers:
	$(TEST) -count=1 -race -parallel 4 $(RECEIVERS) $(SENDERS) $(SERVER_SINKS)

# The other targets select no test by its name, so make prerelease still runs one that is renamed.
test-smoke: sinks-servers sources-programs faults-tools ## run a sample of test-full and test-system: crashes, each real server, the guides and the API
	CI=true FAULTS=10 $(TEST) -parallel 4 -tags faults,servers -p 1 $(addprefix ./cmd/weir/e2e/,destinations durability manual) \
		-run '^Test(LedgerOf|PowerCut|KilledAtRandomMoments|DocumentsWork)'
	CI=true $(TEST) -parallel 4 -tags cluster,servers -p 1 $(addprefix ./cmd/weida/e2e/,cluster connectors) \
		-run '^Test(Cluster|ConnectorsWithServers)$$/trials'
	$(TEST) ./internal/test/compattest
	$(MAKE) --no-print-directory simulate crash HISTORIES=200 PACKING=plain CRASH_POINTS=2000 ARGS=-short

test-releases: build test-differential ## run test-differential, and each release's examples against this build (as root)
	internal/test/released/examples.py $(RELEASES)

test-differential: sinks-servers receivers-servers ## compare what the previous release and this build deliver (BEFORE and AFTER choose commits)
	CI=true $(TEST) -count=1 -parallel 4 -tags faults,servers ./cmd/weir/e2e/destinations -run '^TestReleasesDeliverTheSame$$' \
		-args -before $(or $(BEFORE),$(lastword $(RELEASES))) -after '$(AFTER)'

prerelease: ## run all that CI leaves out, before a version is finished (Debian, as root)
	.ci/prerelease

planted: ## plant bugs one at a time, and list those that no short test notices (ARGS="-seed 2 -count 100")
	$(GO) run ./internal/test/cmd/plant $(ARGS)

# With these flags, vet shares its compiled packages with the release. The FUSE library has no 32-bit build, which
# leaves out disktest.
test-32bit: export CGO_ENABLED = 0
test-32bit: ## vet both programs for 32-bit ARM, and test the WAL and the parsers as 32-bit programs (Linux on amd64)
	GOGC=400 GOARCH=arm GOARM=6 $(GO) vet -trimpath $$($(GO) list -deps ./cmd/weir ./cmd/weida | grep "^$$($(GO) list -m)/")
	GOARCH=386 $(TEST) -short $(filter-out %/disktest,$(shell $(GO) list ./wab/...)) \
		./ingest/... ./drain/deadletter ./weida/wire ./internal/setting ./internal/format/uplink
	GOARCH=386 $(TEST) ./wab -run '^TestOffsetsBeyond4GiB$$'

test-wine: ## test weida's build for Windows under Wine
	@weida/wine/check.sh

test-vectors:
	@if command -v python3 >/dev/null; then python3 conformance/generate.py --check; \
		elif [ "$$CI" = true ]; then echo "missing: python3" >&2; exit 1; \
		else echo "skipped: checking the conformance vectors against their generator needs python3"; fi

sinks-servers: ## install missing servers for the sink tests (PostgreSQL, MariaDB, ClickHouse, Mosquitto, RabbitMQ: Debian, as root; Kafka: mvn)
	.ci/install sinks

sinks-test: sinks-servers receivers-servers ## test the sinks against real servers that get killed, and check the ledgers
	.ci/install versions
	CI=true SINKS=all $(TEST) -count=1 -race $(SERVER_SINKS) ./sinks/httpsink
	CI=true $(TEST) -count=1 -tags servers -p 1 $(WEIR_E2E)
	CI=true $(TEST) -count=1 -tags cluster,servers -p 1 $(WEIDA_E2E)

receivers-servers: ## install missing servers for the HTTP sink tests (Debian, as root; mvn)
	.ci/install receivers

sources-programs: receivers-servers ## install missing senders for the source tests (Debian, as root)
	.ci/install senders

sources: sources-programs ## send 100,000 events from each real sender while weir is killed and the servers are down for a minute
	.ci/install sdks
	CI=true $(GO) test -count=1 -timeout 0 -parallel 4 -v $(SENDERS) -args -long

receivers: receivers-servers ## deliver to real servers through a one-minute outage, and print the records' outcomes
	CI=true $(GO) test -count=1 -timeout 0 -parallel 8 -v $(RECEIVERS) -args -long "$(CURDIR)/docs/img/receivers.svg"

snapshots: ## record additions to the API, commands, settings, routes, JSON and metrics (docs/compatibility.md)
	SNAPSHOTS=record $(GO) test -vet=off -count=1 $(GUARDED)
	SNAPSHOTS=record $(GO) test -vet=off -count=1 -tags cluster $(filter ./cmd/weida/%,$(GUARDED))

docs: ## regenerate the reference pages from the code
	$(GO) test -vet=off -count=1 ./weida -run AliasesList -args -update-names
	$(GO) run ./cmd/weir/internal/docgen -docs docs
	$(GO) run ./cmd/weida broker config reference >docs/broker-configuration.md
	$(GO) run -tags cluster ./cmd/weida/internal/docgen >docs/weida-commands.md

release: go-version ## build static binaries (linux/amd64, linux/arm64, linux/arm, darwin/arm64), small ones for edges, notices, SBOMs and client packages into dist/
	deploy/build.sh linux/amd64 linux/arm64 linux/arm darwin/arm64 edge-amd64 edge-arm64 edge-arm notices sbom
	deploy/clients.sh

vulnerabilities: ## scan reachable code for known vulnerabilities
	@out=$$($(GO) run $(VULNCHECK) ./cmd/weir ./cmd/weida ./clients/go 2>&1); status=$$?; echo "$$out"; \
		case $$out in *"fetching vulnerabilities"*|*"no such host"*|*"connection refused"*|*timeout*) \
		echo "the vulnerability database cannot be reached, so nothing was checked" >&2;; esac; exit $$status

deb: go-version ## build Debian packages for amd64 and arm64 into dist/
	deploy/build.sh deb-amd64 deb-arm64

package-check: ## check that the release is reproducible, and that the package installs, starts and uninstalls cleanly
	deploy/check.sh

clients: build ## build and test the clients whose toolchains are installed
	clients/check.sh

frameworks: build ## log from real frameworks through a kill and a restart of weir, and count the lines (ARGS="celery" selects)
	clients/frameworks/run.sh $(ARGS)

lint lint-platforms: export GOGC = 400
lint: ## check formatting and imports, run vet and staticcheck, and lint new files in the other languages
	@bad=$$(git ls-files -co --exclude-standard '*.go' | xargs $(GO) run $(GOFUMPT) -l); \
		if [ -n "$$bad" ]; then echo "not formatted (run: go run $(GOFUMPT) -w .):"; echo "$$bad"; exit 1; fi
	@for tag in $$(git grep -h --untracked '^//go:build ' '*.go' | cut -d' ' -f2- | tr -cs a-z0-9 '\n' | sort -u); do \
		case ,$(TEST_TAGS),$(NO_SINKS),nostamp,purego,amd64,linux,darwin,windows,unix, in *,$$tag,*) ;; \
		*) echo "no target lints or tests the build tag $$tag: add it to the Makefile"; exit 1;; esac; done
	$(GO) vet ./...
	$(GO) vet -tags purego ./internal/storage/batchhash
	$(GO) vet -tags $(TEST_TAGS) ./...
	$(GO) vet -tags $(NO_SINKS) ./sinks/... ./cmd/weir/...
	$(GO) run $(STATICCHECK) -tags $(TEST_TAGS) ./...
	$(GO) run $(STATICCHECK) -tags $(NO_SINKS) -tests=false -checks inherit,-U1000 ./sinks/... ./cmd/...
	$(TEST) ./internal/test/layers
	.ci/lint/run

# With -trimpath, the macOS checks share their compiled packages with the release.
lint-platforms: DARWIN := GOOS=darwin GOARCH=arm64 CGO_ENABLED=0
lint-platforms: ## build and vet for macOS and Windows, which compiles every dependency twice more
	$(DARWIN) $(GO) build -trimpath ./cmd/weir/... ./cmd/weida/... ./wab/... ./clients/go/...
	$(DARWIN) $(GO) vet -trimpath ./weida/... ./cmd/weida/...
	GOOS=windows $(GO) vet ./weida ./weida/wire ./weida/transport/... ./cmd/weida $(WEIDA_E2E)

lint-test: ## check that each linter of the other languages rejects a planted bad file
	.ci/lint/test

demo: build ## push 20,000 records through two SIGKILLs and an outage, and check that none is lost
	$(GO) run ./cmd/weir/internal/demo -weir $(BIN)/weir

demo-fleet: build ## send records from three edges to a hub, directly and through a broker, and kill each program
	$(GO) run ./cmd/weir/internal/demo -weir $(BIN)/weir -fleet $(BIN)/weida

fleet: sinks-servers sources-programs faults-tools ## send EVENTS (default 1000000) over bad links into PostgreSQL, through kills (as root)
	CI=true $(TEST) -count=1 -v -tags faults,servers ./cmd/weir/e2e/fleet -run '^TestFleetThroughKills$$' \
		-args -events $(or $(EVENTS),1000000)

operator: ## change the configuration under a backlog in HISTORIES generated histories (default 1000), from SEED
	$(GO) test -count=1 -timeout 0 -v ./cmd/weir/e2e/operations -run '^TestOperatorHistories$$' \
		-args -histories $(or $(HISTORIES),1000) -seed $(or $(SEED),1)

simulate: ## check the delivery policy on HISTORIES generated histories (default 1000000, about four hours), from SEED
	@log=$$(mktemp); $(GO) test -count=1 -timeout 0 -v ./drain -run '^TestSimulation$$' \
		-args -histories $(or $(HISTORIES),1000000) -seed $(or $(SEED),1) >$$log 2>&1; status=$$?; \
		grep -v '^=== \|^ *--- PASS' $$log; rm -f $$log; exit $$status

crash: ## test every crash and fault point of the log (plain, with sources, wide ones, compressed, encrypted), then CRASH_POINTS (default 100000) in random workloads
	@for packing in $${PACKING:-plain sources wide compressed encrypted both}; do echo "== $$packing"; \
		log=$$(mktemp); points=$${CRASH_POINTS:-100000}; [ $$packing = plain ] || points=$$((points / 10)); \
		CRASH_POINTS=$$points $(GO) test -count=1 -timeout 0 -v $(ARGS) ./wab \
			-args -packing $$packing >$$log 2>&1; status=$$?; grep -v '^=== \|^ *--- PASS' $$log; rm -f $$log; \
		[ $$status = 0 ] || exit $$status; done

faults: faults-tools ## run weir on disks that fail, fill up, lose power, or are copied or deleted, and count lost records (FAULTS=10 runs a tenth)
	@log=$$(mktemp); CI=true FAULTS=$${FAULTS:-1} $(GO) test -count=1 -timeout 0 -parallel 8 -v \
		-tags faults -p 1 $(WEIR_E2E) \
		>$$log 2>&1; status=$$?; grep -v '^=== \|^ *--- PASS' $$log; rm -f $$log; exit $$status

once: sinks-servers faults-tools ## send EVENTS (default 1000000) from all six clients through KILLS (default 1000) kills and power cuts, and count each at four destinations
	programs=$$(clients/once.sh) && \
		CI=true $(GO) test -count=1 -timeout 0 -v -tags faults,servers ./cmd/weir/e2e/destinations -run '^TestStoredOnce$$' \
		-args -once.programs "$$programs" -once.events $(or $(EVENTS),1000000) -once.kills $(or $(KILLS),1000)

faults-tools: # install mkfs for the file systems that the tests mount (Debian, as root)
	.ci/install faults

recover-bench: ## measure the time and memory to open 10 GiB and 100,000 segments (needs 12 GiB of temporary space)
	$(GO) test -count=1 -timeout 0 -run '^$$' -bench Recover -benchtime 1x ./wab

flakes: ## repeat tests while pausing them at random, to expose races and timing assumptions (ARGS="./weida -run Pair")
	GOMAXPROCS=4 $(GO) test -vet=off -race -shuffle=on -count=10 -timeout 1h -exec "'$(CURDIR)/.ci/stall'" $(or $(ARGS),./clients/go ./weida)

fuzz: ## run each fuzz target for FUZZTIME (default 10s)
	@for pkg in $$($(GO) list ./...); do \
		for target in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz'); do \
			echo "$$pkg $$target"; $(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $${FUZZTIME:-10s} $$pkg || exit 1; \
		done; \
	done

clean: ## remove bin/
	rm -rf $(BIN)

help: ## list the targets
	@grep -E '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/'

cluster-chaos: ## kill, pause, stop, partition and upgrade clusters of three and five brokers for CLUSTER_CHAOS (default 1h), and check the ledger
	CI=true CLUSTER_CHAOS=$(or $(CLUSTER_CHAOS),1h) $(GO) test -tags cluster,faults,long -count=1 -timeout 0 -v -parallel 4 -p 1 $(WEIDA_E2E)

chaos: build ## inject kills, faults and full disks while delivering to HTTP, then to a weida broker, for CHAOS each (default 1h), and check the ledger
	$(BIN)/weir-bench chaos --sink http --for $${CHAOS:-1h}
	$(BIN)/weir-bench chaos --sink weida --for $${CHAOS:-1h}

# These benchmarks are separate modules, to keep their dependencies out of weir.
$(BIN)/%-bench: cmd/weir-bench/%/main.go
	cd cmd/weir-bench/$* && $(GO) build -o "$(CURDIR)/$@" .

compare: build $(BIN)/bolt-bench ## benchmark weir against Redis, NATS, beanstalkd, rsyslog, SQLite and bbolt (installs them: Debian, as root; ARGS="--other OLD_WEIR" adds flags)
	.ci/install peers
	$(BIN)/weir-bench compare $(ARGS)

agents: build $(BIN)/collector-bench ## benchmark weir from a file and OTLP to a receiver, against the Collector and rsyslog (ARGS="--part quiet" adds flags)
	.ci/install peers
	$(BIN)/weir-bench agents $(ARGS)

bench-smoke: build $(BIN)/grpc-bench ## run each benchmark briefly, to check that it still works
	$(BIN)/weir-bench ingest --duration 100ms --passes 1
	$(BIN)/weir-bench numbered --duration 50ms --passes 1
	$(BIN)/weir-bench latency --duration 100ms --passes 1 --rates 1000,10000 --svg $(BIN)/latency.svg && grep -q polyline $(BIN)/latency.svg
	$(BIN)/weir-bench compare --duration 100ms --passes 1 --only 'weir|floor'
	$(BIN)/weir-bench agents --duration 100ms --passes 1 --lines 10000 --only 'weir|floor'
	$(BIN)/weir-bench trouble --only '^2 bad|kB/s' --bytes 10000
	$(BIN)/weir-bench memory --duration 100ms --passes 1 --rates 0,10000 --svg $(BIN)/memory.svg
	$(BIN)/weir-bench drain --passes 1 --records 10000
	$(BIN)/weir-bench upgrade $(BIN)/weir --records 10000
	$(BIN)/weir-bench wear --duration 2s
	$(BIN)/weir-bench recover --gib 0.05
	$(BIN)/weir-bench hostile --duration 200ms --passes 1 --peers 50
	$(BIN)/weir-bench delivery --duration 1s --passes 1
	$(BIN)/weir-bench weida --duration 50ms --passes 1 --large 16777216 --held 10
	$(BIN)/weir-bench forward --duration 50ms --passes 1 --records 2000 --edges 20
	$(BIN)/weir-bench backlog --messages 2000 --network 1000
	$(BIN)/weir-bench chaos --sink http --for 15s
	$(BIN)/weir-bench chaos --sink weida --for 20s
	$(TEST) -run '^$$' -bench . -benchtime 1x $(filter-out ./wab/,$(BENCHMARKED))
	$(TEST) -run '^$$' -bench . -benchtime 1x -short ./wab
