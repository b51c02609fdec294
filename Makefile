# Start with `make run` and `make test`. `make help` lists the other targets.

export GO ?= go
BIN := bin

# Tests and benchmarks look for servers in bin/ first.
export PATH := $(CURDIR)/$(BIN):$(PATH):/usr/sbin

##@ Everyday
.PHONY: run build test lint release clean help go-version

run: build ## build weir and run it with the default configuration (ARGS="--sink http …" adds flags)
	$(BIN)/weir run $(ARGS)

build: go-version ## build the binaries into bin/
	$(GO) build -o $(BIN)/ ./cmd/weir ./cmd/weida ./cmd/weir-bench

test: go-version ## test every Go package and the binaries, with nothing but Go (PACKAGES=./wab selects)
	@$(GO) run ./internal/test/cmd/testrun $(GO) test -json $(TEST_FLAGS) -short -parallel 4 $(or $(PACKAGES),./...)

lint: lint-go ## lint the Go code, and the new files in other languages
	.ci/lint/run

release: go-version ## build the static binaries, notices, SBOMs and client packages into dist/
	deploy/build.sh linux/amd64 linux/arm64 linux/arm darwin/arm64 edge-amd64 edge-arm64 edge-arm notices sbom
	deploy/clients.sh

clean: ## remove bin/
	rm -rf $(BIN)

help: ## list the targets
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } \
		/^[a-z0-9-]+:.*## / { printf "  %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# go itself decides, because it may download the toolchain that go.mod asks for.
go-version:
	@$(GO) list -m >/dev/null || { echo "weir needs Go $$(sed -n 's/^go //p' go.mod) or later." \
		"Install it from https://go.dev/dl/, and put its bin directory first in your PATH." >&2; exit 1; }

include mk/develop.mk mk/tests.mk mk/long.mk mk/bench.mk
