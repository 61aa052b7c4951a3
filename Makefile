# make demo and make test are all that a newcomer needs.
GO      ?= go
RACE    := ./mds/server ./osd/server/... ./mon/server ./msgr/... ./monc/... ./objecter/... ./client/... ./fuse/... ./internal/... ./cmd/...
# Cores, leaves and simulations have one thread each (internal/archtest): the race detector has nothing to
# find there, and costs ten times.
PLAIN   := ./caps/... ./wire/... ./locker/... ./clustermap/... ./crush/... ./journal/... ./mds ./mds/balancer ./mds/filelock \
           ./osd ./mon ./fsck/... ./lockcert/... ./sim/... ./bench/fsbench
FUZZTIME ?= 20s
SHELL := /bin/bash -o pipefail
# How the tests with real processes and mounts are run; .ci/run gives those that fail a second try.
INTEGRATION ?= $(GO) test -timeout 30m ./integration/...

.PHONY: demo build test check times real bench fuzz sim diagrams docs

demo: ## a whole cluster and a mount in one process
	$(GO) run ./cmd/capstan demo

build:
	$(GO) build -o bin/capstan ./cmd/capstan

PREFIX ?= /usr/local
.PHONY: install
install: build ## the program in PREFIX/bin, and the helper of mount(8) in /sbin
	install -D -m 755 bin/capstan $(DESTDIR)$(PREFIX)/bin/capstan
	install -d $(DESTDIR)/sbin
	ln -sf $(PREFIX)/bin/capstan $(DESTDIR)/sbin/mount.fuse.capstan
	ln -sf $(PREFIX)/bin/capstan $(DESTDIR)/sbin/mount.capstan

test: build ## everything due on every change; about 15 minutes on 2 cores
	$(GO) test -timeout 20m $(PLAIN)
	$(GO) test -race -timeout 20m $(RACE)
	CAPSTAN_BIN=$(CURDIR)/bin/capstan $(INTEGRATION)

.PHONY: lint compat
lint: ## golangci-lint on the files added after the release; DIRS="client fuse" for some of them
	.ci/lint $(DIRS)

compat: ## the Go API, verbs, flags, settings and metrics of the release are all there
	.ci/apidiff
	$(GO) test -run ReleasedNames ./cmd/capstan

check: lint compat ## those two, vet, format, import rules, generated pages
	$(GO) vet ./...
	@bad=$$(gofmt -l .); if [ -n "$$bad" ]; then echo "not gofmt-ed:"; echo "$$bad"; exit 1; fi
	$(GO) test ./internal/archtest ./internal/doctest ./internal/conf ./internal/metrics
	$(GO) test -run 'Fresh|Docs|Diagram' ./locker ./osd ./mds ./internal/wrong ./internal/cluster ./cmd/capstan

times: build ## make test's packages with the seconds that each takes
	CAPSTAN_BIN=$(CURDIR)/bin/capstan $(GO) test -count=1 -p 1 -timeout 20m $(RACE) $(PLAIN) ./integration/... | awk '/^(ok|FAIL)/ { print $$3, $$1, $$2 }' | sort -rn

real: build ## the long set: 2 GiB file, 100 000 names, git gc, every seeded bug, suites of others (stress-ng, dbench, fio, ping_pong, SQLite, PostgreSQL)
	CAPSTAN_BIN=$(CURDIR)/bin/capstan CAPSTAN_REAL=1 $(GO) test -timeout 60m -count=1 ./integration/...

MOVED := Lockcert$$|TestPosix|GoFuse|StormOf|StormUnder|StormOver|NamesTrusted|Git|SQLite|Dbench|StressNG|Fio|PingPong|RoundTrips
.PHONY: moved
moved: build ## the suites and storms while three ranks hand all directories around among themselves
	CAPSTAN_BIN=$(CURDIR)/bin/capstan CAPSTAN_TEST_RANKS=3 $(GO) test -timeout 60m -count=1 -run '$(MOVED)' ./integration

bench:
	$(GO) test -run '^$$' -bench . -benchmem ./wire ./msgr ./journal ./osd/... ./mds ./locker

.PHONY: compare
compare: ## fsbench beside other file systems or revisions: PEERS="capstan ceph moosefs HEAD~1"; see bench/compare.sh
	bench/compare.sh

fuzz: ## every fuzz target for FUZZTIME
	@for p in $$(grep -rlE '^func Fuzz' --include='*_test.go' . | xargs -n1 dirname | sort -u); do \
	  for f in $$(grep -hoE '^func Fuzz[A-Za-z0-9_]*' $$p/*_test.go | cut -c6-); do \
	    echo "$$p $$f"; $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) $$p || exit 1; done; done

SIM ?= ./sim/...
sim: ## OSDs and monitors (200 000 runs), ranks and clients under faults, from seeds, on all cores; SEEDS=n FROM=n for others, SIM=./sim/mdsim for one
	CAPSTAN_SIM_LONG=1 $(if $(SEEDS),CAPSTAN_SIM_SEEDS=$(SEEDS)) $(if $(FROM),CAPSTAN_SIM_FROM=$(FROM)) $(GO) test -count=1 -v -timeout 0 $(SIM) | \
	  awk '/^=== /{next} {print} /TOTAL|^(ok|FAIL|--- FAIL)/{all=all "\n" $$0} END{print all}'

diagrams docs: ## pages that come out of tables
	$(GO) run ./cmd/capstan config --docs > docs/reference/config.md
	$(GO) run ./cmd/capstan metrics --docs > docs/reference/metrics.md
	$(GO) run ./cmd/capstan health --docs > docs/reference/health.md
	$(GO) test ./locker ./internal/wrong ./mds ./cmd/capstan -run 'Fresh|Docs|Diagram' -rewrite

.PHONY: explore
explore: ## every state of all lock worlds, with counts: about an hour on one core, 8 GB
	CAPSTAN_EXPLORE=1 $(GO) test -count=1 -v -timeout 3h -parallel 2 -run 'Explore|Crowd|Ranks' ./locker
