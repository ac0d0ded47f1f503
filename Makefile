# Everything a person does with this repository. `make` alone lists it.

SHELL    := /bin/sh
GO       ?= go
PORT     ?= 4222
ARGS     ?=
PREFIX   ?= /usr/local
DESTDIR  ?=
FUZZTIME ?= 30s
SOAKTIME ?= 20m
CLIENTS ?= 30000
DIFFERTIME ?= 1h
SIMTIME  ?= 24h
SIMSEED  ?= 1

BINARY := bin/dunlin
# All packages, the slowest first. Their tests mostly wait, so the others can run in the meantime.
PACKAGES := ./servertest ./server ./internal/engine/jetstream ./cmd/dunlin ./...
# These packages and their tests run on one goroutine, so the race detector would only slow them down.
SEQUENTIAL := archtest|base/vault|core/balance|core/claims|core/consumer|core/mesh|core/subjects|proto/jsapi

.DEFAULT_GOAL := help
.PHONY: help run serve build install package test test-peers test-race test-net fuzz soak crash spread simulate differ bench bench-cluster bench-supercluster bench-edge bench-scaling bench-streams bench-cluster-streams bench-watched conformance lint vet fmt docs clean

##@ Use it
run: build ## start a cluster of three servers with streams on ports 4222 to 4224 (PORT=…, ARGS="--demo …")
	@exec $(BINARY) dev --nodes 3 -p $(PORT) $(ARGS)

serve: build ## start one server on port 4222, with streams in a folder that it names (PORT=…, ARGS="-sd DIR …")
	@exec $(BINARY) -p $(PORT) -js $(ARGS)

build: ## build bin/dunlin
	@mkdir -p bin
	CGO_ENABLED=0 $(GO) build -trimpath -o $(BINARY) ./cmd/dunlin

install: ## install the binary, a systemd unit and a sample configuration (PREFIX=/usr/local, DESTDIR=…)
	@if command -v $(GO) >/dev/null || [ ! -x $(BINARY) ]; then $(MAKE) build; fi # sudo may not find Go
	deploy/install "$(DESTDIR)" "$(PREFIX)"

package: build ## make dist/: a .tar.gz, and a .deb where dpkg-deb is installed
	@GO="$(GO)" deploy/package

##@ Check it
test: vet ## format, go vet, and all tests of the server
	$(GO) test -vet=off -p 3 -timeout 10m $(PACKAGES)

test-peers: ## the server with nats-server, real clients and tools, and its last release; the tests of bench/ (ten minutes)
	$(GO) -C bench test -timeout 5m ./...
	$(GO) -C conformance test -count 1 -timeout 15m ./...
	@conformance/setup.sh --missing

test-race: ## the server's tests with the race detector (a quarter of an hour)
	GORACE=atexit_sleep_ms=0 $(GO) test -vet=off -race -timeout 20m $$($(GO) list $(PACKAGES) | grep -Ev '/internal/($(SEQUENTIAL))$$')

lint: vet ## gofmt, go vet for all three modules, and the rules of ARCHITECTURE.md
	$(GO) -C bench vet ./...
	$(GO) -C conformance vet ./...
	$(GO) test ./internal/archtest

vet:
	@unformatted=$$(git ls-files -co --exclude-standard '*.go' | xargs gofmt -l); \
	if [ -n "$$unformatted" ]; then echo "not formatted (make fmt does it):"; echo "$$unformatted"; exit 1; fi
	$(GO) vet ./...

fuzz: ## every fuzz target for FUZZTIME (30s); new inputs that matter are kept in Go's cache
	@set -e; for file in $$(git ls-files '*_test.go' | xargs grep -l '^func Fuzz'); do \
	  for target in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\).*/\1/p' "$$file"); do \
	    echo "$$target ($${file%/*})"; \
	    (cd "$${file%/*}" && $(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) .); \
	  done; \
	done

conformance: ## the same conversations with Dunlin and as recorded from a real nats-server; official clients
	$(GO) -C conformance test -count 1 -timeout 30m -v ./...

test-net: ## clusters whose servers are killed, frozen and cut off, superclusters, hubs and leaf nodes, each server in a network namespace (needs root and iproute2)
	$(GO) -C conformance test -count 1 -timeout 20m -v ./netlab -net

soak: ## clients that come, talk and die at random for SOAKTIME (20m); nothing may be lost or left behind
	$(GO) test -run '^TestSoak$$' -count 1 -timeout 0 -v ./internal/testkit/soak -args -soak $(SOAKTIME)

crash: ## a server with streams that is killed 200 times while clients use it; nothing acknowledged may be lost or doubled
	$(GO) test -run '^TestKilledStreams$$' -count 1 -timeout 0 -v ./cmd/dunlin -args -crashes 200

spread: ## CLIENTS (30000) on three servers that two more join, one of which restarts; all have their share within a minute, and no request is lost
	$(GO) test -run '^TestClientsSpread$$' -count 1 -timeout 0 -v ./cmd/dunlin -args -spread $(CLIENTS)

simulate: ## three servers with a stream over SIMTIME (24h) of simulated time, which takes a minute or two: power failures, partitions, wrong clocks (SIMSEED=… repeats a run); clusters that meet under such faults; and leaf nodes with failing links
	$(GO) test -run '^TestSimulated$$' -count 1 -timeout 0 -v ./internal/engine/jetstream -args -simulate $(SIMTIME) -simulate.first $(SIMSEED)
	$(GO) test -run '^TestGroupsMeetUnderFaults$$' -count 1 -timeout 0 ./internal/engine/jetstream -args -merging.seeds 10
	$(GO) test -run '^TestWorlds$$' -count 1 -timeout 0 ./internal/peer/leafnode -args -worlds 1000 -worlds.first $(SIMSEED)

differ: ## random requests to streams and configurations, played with Dunlin and a real nats-server for DIFFERTIME (1h); any difference is shown with its seed
	$(GO) -C conformance test -count 1 -timeout 0 -v ./differ -differ $(DIFFERTIME)

##@ Measure it
bench: ## measure against nats-server side by side, and renew the table in bench/README.md (half an hour)
	cd bench && $(GO) run . -update-readme

bench-cluster: ## the same for clusters of three nodes, pure and mixed (a quarter of an hour)
	cd bench && $(GO) run . -set cluster -update-readme

bench-supercluster: ## the same for two clusters of two nodes, joined by gateways (five minutes)
	cd bench && $(GO) run . -set supercluster -update-readme

bench-edge: ## the same for a hub and its leaf nodes (five minutes)
	cd bench && $(GO) run . -set edge -rounds 3 -update-readme

bench-scaling: ## what a message and a subscription cost on 1, 2, 3, 5 and 9 nodes (a quarter of an hour)
	cd bench && $(GO) run . -set scaling -update-readme

bench-streams: ## streams beside nats-server and Redis (ten minutes)
	cd bench && $(GO) run . -set streams -rounds 3 -update-readme

bench-cluster-streams: ## streams with three replicas beside nats-server (a quarter of an hour)
	cd bench && $(GO) run . -set cluster-streams -rounds 3 -update-readme

bench-watched: ## what a loop of /connz?subs=1 over 10,000 connections does to messages, and what the machine does by itself (ten minutes)
	cd bench && $(GO) run ./watched && $(GO) run ./watched -control

##@ Keep it
fmt: ## format all Go files
	git ls-files -co --exclude-standard '*.go' | xargs gofmt -w

docs: ## show the documentation of the embeddable package
	$(GO) doc -all ./server
	@sed -n 's/^\t*\(type \)\{0,1\}[A-Z][A-Za-z]* *= \([a-z]*\)\.\([A-Z][A-Za-z]*\)$$/\2 \3/p' server/options.go | while read -r pkg name; do \
	  echo; $(GO) doc $$(sed -n 's,^\t"dunlin/\(.*/'"$$pkg"'\)"$$,./\1,p' server/options.go) $$name; \
	done

clean: ## remove what was built
	rm -rf bin dist

help:
	@if [ -t 1 ]; then b=$$(printf '\033[1m'); c=$$(printf '\033[36m'); n=$$(printf '\033[0m'); fi; \
	awk -v b="$$b" -v c="$$c" -v n="$$n" 'BEGIN { FS = ":.*## "; printf "%sDunlin%s: a server for every NATS client.\n", b, n } \
	  /^##@ / { printf "\n%s%s%s\n", b, substr($$0, 5), n } \
	  /^[a-z-]+:.*## / { printf "  %smake %-13s%s %s\n", c, $$1, n, $$2 }' $(firstword $(MAKEFILE_LIST))
