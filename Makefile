# Start with `make run` and `make test`. `make help` lists the targets whose description follows ###, and
# `make help-all` also those with ##.

export GO ?= go
BIN := bin

# Tests and benchmarks look for servers in bin/ first.
export PATH := $(CURDIR)/$(BIN):$(PATH):/usr/sbin

# The targets that build, test and lint use the same flags, so that they compile each package once. Leaving out debug
# information saves time. So does leaving out inlining where it gains nothing: the AWS SDK builds one request for each
# object, and the end-to-end tests wait for other processes. A -gcflags in your own GOFLAGS wins.
NOT_INLINED := github.com/aws/... github.com/weir-agent/weir/cmd/.../e2e/...
FAST_GCFLAGS := -gcflags=all=-dwarf=false $(foreach packages,$(NOT_INLINED),'-gcflags=$(packages)=-dwarf=false -l')
OWN_GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null)
FAST_GOFLAGS := $(strip $(OWN_GOFLAGS) $(if $(findstring -gcflags,$(OWN_GOFLAGS)),,$(FAST_GCFLAGS)))
run build test lint clients docs snapshots: export GOFLAGS := $(FAST_GOFLAGS)
test-%: export GOFLAGS := $(FAST_GOFLAGS)
lint-%: export GOFLAGS := $(FAST_GOFLAGS)
# The compiler and the linker collect garbage only when they near this limit, which few packages make them do.
RARE_GC := GOGC=off GOMEMLIMIT=1GiB
BUILD := env $(RARE_GC) $(GO) build -ldflags=-w -o $(BIN)/

##@ Everyday
.PHONY: run build test lint release clean help help-all go-version

run: go-version ### build weir and run it with the default configuration (ARGS="--sink http …" adds flags)
	@test -x $(BIN)/weir || echo "The first build takes a while: about three minutes on two cores. Later ones take seconds."
	$(BUILD) ./cmd/weir
	$(BIN)/weir run $(ARGS)

build: go-version ### build the binaries into bin/
	$(BUILD) ./cmd/weir ./cmd/weida ./cmd/weir-bench

test: go-version ### test every Go package and the binaries, with nothing but Go (PACKAGES=./wab selects)
	@rm -rf "$(TEST_RESULTS)"
	$(if $(PACKAGES),,$(BUILD) ./cmd/weir ./cmd/weida)
	@$(ISOLATED) $(if $(PACKAGES),,$(WITH_BINARIES)) $(call report,test,--post-run-command '$(TIERS) count') \
		$(SHORT_TEST) $(MORE_PACKAGES) $(or $(PACKAGES),./...)

lint: lint-go ### lint the Go code, and the new files in other languages
	.ci/lint/run
	$(GO) run $(ACTIONLINT) .github/workflows/*.yml

release: go-version ### build the static binaries, notices, SBOMs and client packages into dist/
	deploy/build.sh linux/amd64 linux/arm64 linux/arm darwin/arm64 edge-amd64 edge-arm64 edge-arm notices sbom
	deploy/clients.sh

clean: ### remove bin/
	rm -rf $(BIN)

help: ### list the main targets
	@awk -F ':.*### ' '/^[a-z0-9-]+:.*### / { printf "  %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

help-all: ### list all targets
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } \
		/^[a-z0-9-]+:.*## / { printf "  %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# go itself decides, because it may download the toolchain that go.mod asks for.
go-version:
	@$(GO) list -m >/dev/null || { echo "weir needs Go $$(sed -n 's/^go //p' go.mod) or later." \
		"Install it from https://go.dev/dl/, and put its bin directory first in your PATH." >&2; exit 1; }

include mk/develop.mk mk/tests.mk mk/long.mk mk/bench.mk
