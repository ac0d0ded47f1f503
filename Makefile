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
DIFFERTIME ?= 3m
SIMTIME  ?= 24h
PROMISETIME ?= 3m
ODDTIME  ?= 3m
SIMSEED  ?= $(shell date +%s)

BINARY := bin/dunlin
# One way to compile for the binary, the tests and the linters, so that they share the build cache, also between clones.
export CGO_ENABLED := 0
export GOFLAGS += -trimpath

# The packages of the server, the slowest first. Their tests mostly wait, so the others can run in the meantime.
PACKAGES := ./server ./cmd/dunlin ./internal/engine/partition ./internal/engine/jetstream ./internal/engine/metagroup \
  ./internal/peer/mqtt ./internal/peer/leafnode ./internal/peer/conn \
  ./internal/... ./servertest
# Tests that wait need no core, so more of them run at once than there are cores. Collecting garbage less often
# saves time in the linker and in the simulations.
TEST := GOGC=400 $(GO) test -vet=off -p 5 -parallel 8
RACE := CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 $(GO) test -vet=off -race -p 3 -parallel 4
# Property tests use this seed in the quick targets, and a new one in the long targets.
FIXED := RAPID_SEED=1
# These packages and their tests run on one goroutine, so the race detector would only slow them down.
SEQUENTIAL := archtest|base/vault|core/balance|core/claims|core/consumer|core/mesh|core/subjects|proto/jsapi
# Where most goroutines meet: the path of a message, and the logs of streams.
CONCURRENT := ./server ./internal/engine/consensus ./internal/peer/conn ./internal/peer/client ./internal/peer/replication \
  ./internal/peer/gateway ./internal/peer/leafnode ./internal/engine/traces ./internal/ops/system \
  ./internal/engine/journal ./internal/engine/catalog ./internal/engine/broker ./internal/engine/local ./internal/engine/transfer \
  ./internal/core/sublist ./internal/core/interest ./internal/base/rcu ./internal/base/task
# The parts of test-long.
LONG := test-full test-peers test-race test-net simulate fuzz-server differ spread vet-windows

.DEFAULT_GOAL := help
.PHONY: help run serve build install package test test-clients test-race-short test-long test-full test-peers test-race test-net vet-windows fuzz fuzz-server soak crash spread simulate differ bench bench-cluster bench-supercluster bench-edge bench-scaling bench-streams bench-cluster-streams bench-watched conformance lint vet fmt docs clean

##@ Use it
run: build ## start a cluster of three servers with streams on ports 4222 to 4224 (PORT=…, ARGS="--demo …")
	@exec $(BINARY) dev --nodes 3 -p $(PORT) $(ARGS)

serve: build ## start one server on port 4222, with streams in a folder that it names (PORT=…, ARGS="-sd DIR …")
	@exec $(BINARY) -p $(PORT) -js $(ARGS)

build: ## build bin/dunlin
	@mkdir -p bin
	$(GO) build -o $(BINARY) ./cmd/dunlin

install: ## install the binary, a systemd unit and a sample configuration (PREFIX=/usr/local, DESTDIR=…)
	@if command -v $(GO) >/dev/null || [ ! -x $(BINARY) ]; then $(MAKE) build; fi # sudo may not find Go
	deploy/install "$(DESTDIR)" "$(PREFIX)"

package: build ## make dist/: a .tar.gz, and a .deb where dpkg-deb is installed
	@GO="$(GO)" deploy/package

##@ Check it
test: ## the server's tests, with fixed seeds and short simulations (two minutes)
	$(FIXED) $(TEST) -short -timeout 10m $(PACKAGES)

lint: vet ## gofmt, go vet and staticcheck for all three modules, and the rules of ARCHITECTURE.md
	$(GO) -C bench vet ./...
	$(GO) -C conformance vet ./...
	$(GO) test ./internal/archtest
	.ci/staticcheck

test-clients: ## the examples, real clients and tools, comparisons with nats-server, and the upgrade from the last release
	$(TEST) -count 1 ./examples
	$(TEST) -count 1 -run '^TestReleasedPrograms$$' ./server
	$(GO) -C conformance test -short -count 1 -timeout 15m ./...
	@conformance/setup.sh --missing clients

test-race-short: ## the race detector on the packages where most goroutines meet
	$(FIXED) $(RACE) -short -timeout 15m $(CONCURRENT)

vet:
	@unformatted=$$(git ls-files -co --exclude-standard '*.go' | xargs gofmt -l); \
	if [ -n "$$unformatted" ]; then echo "not formatted (make fmt does it):"; echo "$$unformatted"; exit 1; fi
	$(GO) vet ./...

##@ Check it thoroughly
test-long: ## test-full, test-peers, test-race, test-net, simulate, fuzz-server, differ, spread and vet-windows; each also runs alone
	@CONFORMANCE_STRICT=$$(conformance/setup.sh) $(MAKE) --keep-going -j1 $(LONG)

test-full: ## the server's tests at full size, with new seeds for property tests
	$(TEST) -count 1 -timeout 20m $(PACKAGES) ./examples

test-peers: ## test-clients at full size, mixed clusters with nats-server, browsers, Kubernetes, Prometheus; the tests of bench/
	$(GO) -C bench test -timeout 5m ./...
	$(GO) -C conformance test -count 1 -timeout 30m ./...
	@conformance/setup.sh --missing

test-race: ## the server's tests at full size with the race detector
	$(RACE) -timeout 60m $$($(GO) list $(PACKAGES) | grep -Ev '/internal/($(SEQUENTIAL))$$')

test-net: ## clusters whose servers are killed, frozen and cut off, superclusters, hubs and leaf nodes, each server in a network namespace (needs root and iproute2)
	$(GO) -C conformance test -count 1 -timeout 20m -v ./netlab -net

simulate: ## three servers with a stream over SIMTIME (24h) of simulated time, which takes a minute or two: power failures, partitions, wrong clocks (new seeds; SIMSEED=… repeats a run); whole clusters under faults and an operator for PROMISETIME (3m); clusters that meet under such faults; and leaf nodes with failing links
	$(GO) test -run '^TestSimulated$$' -count 1 -timeout 0 -v ./internal/engine/jetstream -args -simulate $(SIMTIME) -simulate.first $(SIMSEED)
	GOGC=300 $(GO) test -run '^TestPromises$$' -count 1 -cpu 1 -timeout 0 -v ./internal/testkit/clustersim -args -promises $(PROMISETIME) -promises.first $(SIMSEED)
	$(GO) test -run '^TestGroupsMeetUnderFaults$$' -count 1 -timeout 0 ./internal/engine/metagroup -args -merging.seeds 10
	$(GO) test -run '^TestWorlds$$' -count 1 -timeout 0 ./internal/peer/leafnode -args -worlds 1000 -worlds.first $(SIMSEED)

fuzz-server: ## whole servers get odd input from clients, MQTT devices, leaf nodes and archives for ODDTIME (3m) with new seeds; each kind of failure is shown with its seed and the fewest steps
	$(GO) test -run '^TestOddInput$$' -count 1 -timeout 0 -v ./internal/testkit/serverfuzz -args -odd $(ODDTIME) -odd.first $(SIMSEED) -odd.continue

differ: ## random cases with new seeds, played with Dunlin and a real nats-server on one server and in each topology, for DIFFERTIME (3m) each; TOPOLOGY=hub chooses one; any difference is shown with its seed
	$(GO) -C conformance test -count 1 -timeout 0 -v ./differ $(if $(TOPOLOGY),-run 'TestTopologies/^$(TOPOLOGY)$$') -differ $(DIFFERTIME)

spread: ## CLIENTS (30000) on three servers that two more join, one of which restarts; all have their share within a minute, and no request is lost
	$(GO) test -run '^TestClientsSpread$$' -count 1 -timeout 0 -v ./cmd/dunlin -args -spread $(CLIENTS)

vet-windows: ## go vet of the code for Windows
	GOOS=windows $(GO) vet ./...

fuzz: ## every fuzz target for FUZZTIME (30s); new inputs that matter are kept in Go's cache
	@set -e; for file in $$(git ls-files '*_test.go' | xargs grep -l '^func Fuzz'); do \
	  for target in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\).*/\1/p' "$$file"); do \
	    echo "$$target ($${file%/*})"; \
	    (cd "$${file%/*}" && $(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) .); \
	  done; \
	done

conformance: ## the same conversations with Dunlin and as recorded from a real nats-server; official clients
	$(GO) -C conformance test -count 1 -timeout 30m -v ./...

soak: ## clients that come, talk and die at random for SOAKTIME (20m); nothing may be lost or left behind
	$(GO) test -run '^TestSoak$$' -count 1 -timeout 0 -v ./internal/testkit/soak -args -soak $(SOAKTIME) -soak.seed 0

crash: ## a server with streams that is killed 200 times while clients use it; nothing acknowledged may be lost or doubled
	$(GO) test -run '^TestKilledStreams$$' -count 1 -timeout 0 -v ./cmd/dunlin -args -crashes 200 -crashes.seed 0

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
	  /^[a-z-]+:.*## / { printf "  %smake %-15s%s %s\n", c, $$1, n, $$2 }' $(firstword $(MAKEFILE_LIST))
