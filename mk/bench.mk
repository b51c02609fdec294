# docs/performance.md has the results.

BENCHMARKED = $(sort $(dir $(shell grep -rl --include='*_test.go' '^func Benchmark' .)))

##@ Benchmarks
.PHONY: compare agents recover-bench bench-smoke

compare: build $(BIN)/bolt-bench ## benchmark weir against Redis, NATS, beanstalkd, rsyslog, SQLite and bbolt (installs them: Debian, as root; ARGS="--other OLD_WEIR" adds flags)
	.ci/install peers
	$(BIN)/weir-bench compare $(ARGS)

agents: build $(BIN)/collector-bench ## benchmark weir from a file and OTLP to a receiver, against the Collector and rsyslog (ARGS="--part quiet" adds flags)
	.ci/install peers
	$(BIN)/weir-bench agents $(ARGS)

recover-bench: ## measure the time and memory to open 10 GiB and 100,000 segments (needs 12 GiB of temporary space)
	$(GO) test -count=1 -timeout 0 -run '^$$' -bench Recover -benchtime 1x ./wab

bench-smoke: build $(BIN)/grpc-bench ## run each benchmark briefly, to check that it still works
	$(BIN)/weir-bench ingest --duration 100ms --passes 1
	$(BIN)/weir-bench numbered --duration 50ms --passes 1
	$(BIN)/weir-bench latency --duration 100ms --passes 1 --rates 1000,10000 --svg $(BIN)/latency.svg && grep -q polyline $(BIN)/latency.svg
	$(BIN)/weir-bench compare --duration 100ms --passes 1 --only 'weir|floor'
	$(BIN)/weir-bench agents --duration 100ms --passes 1 --lines 10000 --only 'weir|floor'
	$(BIN)/weir-bench trouble --only '^2 bad|kB/s' --bytes 10000
	$(BIN)/weir-bench memory --duration 100ms --passes 1 --rates 0,10000 --svg $(BIN)/memory.svg
	$(BIN)/weir-bench drain --passes 1 --records 10000
	$(BIN)/weir-bench order --records 2000 --waiting 2000 --unique-keys 2000 --duration 1s
	$(BIN)/weir-bench upgrade $(BIN)/weir --records 10000
	$(BIN)/weir-bench replay --duration 100ms --passes 1 --records 10000
	$(BIN)/weir-bench wear --duration 2s
	$(BIN)/weir-bench recover --gib 0.05
	$(BIN)/weir-bench hostile --duration 200ms --passes 1 --peers 50
	$(BIN)/weir-bench delivery --duration 1s --passes 1
	$(BIN)/weir-bench weida --duration 50ms --passes 1 --large 16777216 --held 10
	.ci/install zeromq
	$(BIN)/weir-bench zeromq --scale 0.01 --passes 1
	$(BIN)/weir-bench forward --duration 50ms --passes 1 --records 2000 --edges 20
	$(BIN)/weir-bench backlog --messages 2000 --network 1000
	$(BIN)/weir-bench chaos --sink http --for 15s
	$(BIN)/weir-bench chaos --sink weida --for 20s
	$(TEST) -run '^$$' -bench . -benchtime 1x $(filter-out ./wab/,$(BENCHMARKED))
	$(TEST) -run '^$$' -bench . -benchtime 1x -short ./wab

# These benchmarks are separate modules, to keep their dependencies out of weir.
$(BIN)/%-bench: cmd/weir-bench/%/main.go
	cd cmd/weir-bench/$* && $(GO) build -o "$(CURDIR)/$@" .
