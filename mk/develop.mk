# Demonstrations, generated files, linters and packaging.

GUARDED := ./internal/test/compattest $(dir $(wildcard ./cmd/*/internal/*/compat_test.go))
GOFUMPT := mvdan.cc/gofumpt@v0.12.0
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
ACTIONLINT := github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
VULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
# $(call go-files,TAGS) lists the files of a build with its tests.
go-files = $(shell $(GO) list -tags $(1) -f '$(foreach kind,Go TestGo XTestGo,{{range .$(kind)Files}}{{$$.ImportPath}}/{{.}} {{end}})' ./...)
# The packages with files that TEST_TAGS exclude. Only they need a second pass of the linters.
SECOND_PASS = $(patsubst %/,%,$(sort $(dir $(filter-out $(call go-files,$(TEST_TAGS)),$(call go-files,$(NO_SINKS))))))

##@ Demonstrations
.PHONY: demo demo-fleet demo-outbox

demo: build ### push 20,000 records through two SIGKILLs and an outage, and check that none is lost
	$(GO) run ./cmd/weir/internal/demo -weir $(BIN)/weir

demo-fleet: build ## send records from three edges to a hub, directly and through a broker, and kill each program
	$(GO) run ./cmd/weir/internal/demo -weir $(BIN)/weir -fleet $(BIN)/weida

demo-outbox: build ## relay an outbox in a temporary PostgreSQL through kills and lost disks, and check each event
	$(GO) run ./cmd/weir/internal/demo -weir $(BIN)/weir -outbox

##@ Generated files
.PHONY: docs site pictures snapshots

docs: ### regenerate the reference pages from the code
	$(GO) test -vet=off -count=1 ./weida -run AliasesList -args -update-names
	$(GO) run ./cmd/weir/internal/docgen -docs docs/reference
	$(GO) run -tags cluster ./cmd/weida/internal/docgen -settings >docs/weida/broker-configuration.md
	$(GO) run -tags cluster ./cmd/weida/internal/docgen >docs/weida/commands.md

site: ### build the manual as a searchable website in dist/site (needs python3)
	site/build dist/site
	@echo "To read it at http://127.0.0.1:8000/, run: python3 -m http.server --bind 127.0.0.1 --directory dist/site"

pictures: ### take the manual's pictures of the status pages from real runs (15 minutes; needs chromium)
	$(GO) test -vet=off -count=1 -tags browser -timeout 30m -parallel 3 -run 'TestPictures|TestBrokerPage' \
		./cmd/weir/e2e/operations -args -pictures $(CURDIR)/docs/img

snapshots: ### record additions to the API, commands, settings, routes, JSON and metrics (docs/reference/compatibility.md)
	SNAPSHOTS=record $(GO) test -vet=off -count=1 $(GUARDED)
	SNAPSHOTS=record $(GO) test -vet=off -count=1 -tags cluster $(filter ./cmd/weida/%,$(GUARDED))

##@ Linters
.PHONY: lint-go lint-macos lint-libraries lint-platforms lint-test vulnerabilities

lint-go lint-macos lint-libraries lint-platforms: export GOGC = 400
lint-go: ## check the Go code: formatting, vet and staticcheck
	@bad=$$(git ls-files -co --exclude-standard '*.go' | xargs $(GO) run $(GOFUMPT) -l); \
		if [ -n "$$bad" ]; then echo "not formatted (run: go run $(GOFUMPT) -w .):"; echo "$$bad"; exit 1; fi
	@for tag in $$(git grep -h --untracked '^//go:build ' '*.go' | cut -d' ' -f2- | tr -cs a-z0-9 '\n' | sort -u); do \
		case ,$(TEST_TAGS),$(NO_SINKS),nostamp,purego,amd64,linux,darwin,freebsd,windows,unix, in *,$$tag,*) ;; \
		*) echo "no target lints or tests the build tag $$tag: add it to mk/tests.mk"; exit 1;; esac; done
	$(GO) vet -tags purego ./internal/storage/batchhash
	$(GO) vet -tags $(TEST_TAGS) ./...
	$(GO) vet -tags $(NO_SINKS) $(SECOND_PASS)
	$(GO) run $(STATICCHECK) -tags $(TEST_TAGS) ./...
	$(GO) run $(STATICCHECK) -tags $(NO_SINKS) -checks inherit,-U1000 $(SECOND_PASS)
	@$(MAKE) --no-print-directory lint-macos lint-libraries

PORTABLE := ./clients/go ./spool ./wab ./wab/vfs ./drain ./sinks/httpsink ./internal/system/ownership

lint-libraries: ## vet the Go client, spool, wab, drain and the HTTP sink for Windows and FreeBSD
	GOOS=windows GOARCH=amd64 $(GO) vet $(PORTABLE)
	GOOS=freebsd GOARCH=amd64 $(GO) vet $(PORTABLE)

lint-macos: ## type-check every package and test for macOS
	$(GO) build -o $(BIN)/_test/ ./internal/test/cmd/typecheck
	GOOS=darwin GOARCH=arm64 $(BIN)/_test/typecheck ./...
	GOOS=darwin GOARCH=arm64 $(BIN)/_test/typecheck -tags $(TEST_TAGS) ./...

# With -trimpath and your own GOFLAGS, the macOS checks share their compiled packages with the release.
lint-platforms: export GOFLAGS := $(OWN_GOFLAGS)
lint-platforms: DARWIN := GOOS=darwin GOARCH=arm64 CGO_ENABLED=0
lint-platforms: ## build and vet for macOS and Windows, which compiles every dependency twice more
	$(DARWIN) $(GO) build -trimpath ./...
	$(DARWIN) $(GO) vet -trimpath ./...
	GOOS=windows $(GO) vet ./weida ./weida/wire ./weida/transport/... ./cmd/weida $(WEIDA_E2E)

lint-test: ## check that each linter of the other languages rejects a planted bad file
	.ci/lint/test

vulnerabilities: ## scan reachable code for known vulnerabilities
	@out=$$($(GO) run $(VULNCHECK) ./cmd/weir ./cmd/weida ./clients/go 2>&1); status=$$?; echo "$$out"; \
		case $$out in *"fetching vulnerabilities"*|*"no such host"*|*"connection refused"*|*timeout*) \
		echo "the vulnerability database cannot be reached, so nothing was checked" >&2;; esac; exit $$status

##@ Packaging
.PHONY: deb package-check test-guest search prerelease

deb: go-version ## build Debian packages for amd64 and arm64 into dist/
	deploy/build.sh deb-amd64 deb-arm64

package-check: ## check that the release is reproducible, and that the package installs, starts and uninstalls cleanly
	deploy/check.sh

test-guest: ## test the package in a virtual machine, from boot to shutdown (Debian, as root; ARGS="boot nfs" selects)
	.ci/install guest
	internal/test/guest/run.py --before $(LAST_RELEASE) $(ARGS)

search: ## try new seeds of the simulations and the combined histories, which make prerelease then replays (Debian, as root)
	.ci/prerelease search

prerelease: ### run all that CI leaves out, before a version is finished (Debian, as root; STEPS=list shows the steps)
	.ci/prerelease $(STEPS)
