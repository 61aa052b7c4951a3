# make demo and make test are all that a newcomer needs.
GO      ?= go
SHELL := /bin/bash -o pipefail
# Without paths in the compiler's input, every clone finds the same entries in the build cache.
export GOFLAGS := $(sort $(GOFLAGS) -trimpath)

# The compiler and the linters otherwise spend much of their time collecting small heaps.
build build-s3 raced-binary cluster-binaries test-binaries lint compat check: export GOGC ?= 400
# make check runs vet.
GOTEST = $(GO) test -vet=off -timeout 20m

# The targets that call .ci/testrun take RUN=regexp to select tests, JOBS=n, V=1 for all output, and
# LIST=1 to print the tests instead.
export RUN JOBS V LIST
# SEED=n replaces the fixed seeds of all random tests.
ifneq ($(SEED)$(FROM),)
export CAPSTAN_SEED := $(or $(SEED),$(FROM))
endif

.PHONY: help demo build clean check bench sim diagrams docs

# It lists the targets whose comment begins with ##, and with ALL=1 those with # too.
help:
	@sed -nE 's/^([a-z][a-z0-9 -]*):.* ##$(if $(ALL),?) (.*)/  make \1\t\2/p' Makefile | expand -t $(if $(ALL),27,18)
	@$(if $(ALL),,echo 'make help ALL=1 lists the other targets.')

demo: build $(if $(S3),build-s3) ## run a cluster and a mount in one process; S3=127.0.0.1:9000 adds a gateway
	@exec bin/capstan demo $(if $(S3),--s3 $(S3))

clean: ## remove bin/ and dist/
	rm -rf bin dist

build: ## build bin/capstan
	$(GO) build -o bin/capstan ./cmd/capstan

# The libraries of the S3 gateway take minutes to compile. WITH_S3= leaves it out of lint, check and churn.
WITH_S3 ?= 1
export WITH_S3
.PHONY: build-s3 s3-check s3-test s3-test-long s3-bench
build-s3:
	$(GO) build -C s3 -o ../bin/ ./cmd/capstan-s3

s3-check:
	$(GO) mod tidy -C s3 -diff
	$(GO) vet -C s3 ./...

s3-test: build build-s3 # the S3 gateway with real clients, which it installs, and versitygw's suite
	.ci/s3-test $(if $(RUN),-test.run '$(RUN)') $(if $(V),-test.v)

s3-test-long: build build-s3 # also those of its tests that move much data
	.ci/s3-test -bulky

s3-bench: build build-s3 # the gateway beside versitygw on a mount and MinIO; FLAGS=-help
	.ci/s3-test bench $(FLAGS)

PREFIX ?= /usr/local
SBINDIR ?= /sbin
.PHONY: install uninstall package package-test
install: build build-s3 ## install the programs, units and man pages in PREFIX, and the mount helper in SBINDIR
	install -D -m 755 bin/capstan $(DESTDIR)$(PREFIX)/bin/capstan
	install -m 755 bin/capstan-s3 $(DESTDIR)$(PREFIX)/bin/capstan-s3
	install -d $(DESTDIR)$(SBINDIR)
	ln -sf $(PREFIX)/bin/capstan $(DESTDIR)$(SBINDIR)/mount.fuse.capstan
	ln -sf $(PREFIX)/bin/capstan $(DESTDIR)$(SBINDIR)/mount.capstan
	ln -sf $(PREFIX)/bin/capstan $(DESTDIR)$(SBINDIR)/umount.fuse.capstan
	deploy/stage.sh bin/capstan "$(PREFIX)" "$(DESTDIR)"

uninstall: ## remove those files; data and configuration stay
	@deploy/unstage.sh "$(DESTDIR)$(PREFIX)" "$(DESTDIR)$(SBINDIR)" "$(PREFIX)/bin/capstan"

ARCHES ?= amd64 arm64
package: ## build static binaries, .deb and .rpm in dist/
	deploy/package/build.sh $(ARCHES)

package-test: ARCHES = $(shell $(GO) env GOHOSTARCH)
package-test: package test-binaries # the unpacked packages and make install each run a cluster; the .deb is upgraded under systemd
	CAPSTAN_DIST=$(CURDIR)/dist RUN='^TestPackages' .ci/testrun mount
	.ci/systemd-test

.PHONY: image kube-test kube-bench
image: # the container image as an OCI archive in dist/; IMAGE=name:tag ARCH=arm64
	deploy/image/build.sh

kube-test: # the image and the Helm chart in a real Kubernetes, which it installs and starts
	.ci/kube-test

kube-bench: # there, the time from a claim to its pod, and the memory of idle mounts
	.ci/kube-test ./kube.test -test.v -test.run '^$$' -test.bench . -test.benchtime 1x

.PHONY: gateway-test gateway-test-short
gateway-test: build # NFS, SMB and CTDB on mounts, with Linux's own clients; installs the servers
	.ci/gateway-test

gateway-test-short: build # all of it but the loss of a CTDB node
	.ci/gateway-test -test.short

.PHONY: python-check python-test
python-check: # ruff and mypy on the Python package; installs them
	.ci/python-check

python-test: cluster-binaries # the Python package, installed with pip, with PyTorch and fsspec; installs those
	.ci/python-test

.NOTPARALLEL:
.PHONY: test test-rest soak stress tests unit race fuzz integration real moved sim-short
test: cluster-binaries ## see that the product works, through real mounts; needs root
	.ci/testrun quick

test-rest: test-binaries build-s3 ## run all other package and mount tests; .ci/run is check, test and this
	.ci/testrun rest

soak: test-binaries raced-binary ## search for new faults; MINUTES=n ONLY=churn,kube START=modes
	CI=true .ci/testrun -minutes $(or $(MINUTES),0) -only '$(ONLY)' -start '$(START)' soak

SUITE ?= mount
stress: test-binaries $(if $(filter raced,$(SUITE)),raced-binary) ## repeat the tests RUN=regexp beside a load; COUNT=20 SUITE=mount
	$(if $(RUN),,$(error make stress needs RUN=regexp))
	.ci/testrun -stress $(or $(COUNT),20) $(SUITE)

tests: test-binaries $(if $(filter raced,$(SUITE)),raced-binary) # the tests of some suites: SUITE="coded snapped"
	.ci/testrun $(SUITE)

unit race fuzz: testrun # packages; those with goroutines under the race detector; every fuzz target for FUZZTIME
	.ci/testrun $@

sim-short: testrun # a few seeds of each simulator, and their seeded bugs
	RUN='^./sim/' .ci/testrun unit

integration: test-binaries # clusters of real processes, through real mounts
	.ci/testrun mount

real moved: test-binaries # the long forms of those tests; some of them while three ranks move their directories
	.ci/testrun $@

.PHONY: testrun cluster-binaries test-binaries raced-binary differential kernel-test kernel-test-short
testrun:
	$(GO) build -o bin/ ./integration/internal/testrun

cluster-binaries: build testrun
	$(GO) test -vet=off -c -o bin/integration.test ./integration

test-binaries: cluster-binaries
	$(GO) build -o bin/ ./bench
	$(GO) tool -n csi-sanity >/dev/null
	.ci/release-binary || [ $$? = 3 ]

raced-binary:
	$(GO) build -race -o bin/raced/ ./cmd/capstan

differential: test-binaries # random programs on two mounts and on ext4; SCALE times as many as in make test, from SEED on
	CAPSTAN_DIFFER_SCALE=$(or $(SCALE),30) RUN=$${RUN:-'^TestDifferential(InPods|WithRootSquashed|InUserNamespaces|UnderAnOverlay)?$$'} .ci/testrun mount

kernel-test: test-binaries # the mount tests with older FUSE protocols, and in guests; ON="7.27 7.34 5.10 6.1 6.12 arm64 autofs"
	.ci/kernel-test full $(ON)

kernel-test-short: test-binaries # the part of it that the soak runs
	.ci/kernel-test short $(ON)

# A mount namespace that another program makes meanwhile would otherwise keep the test's disks mounted.
FAULTS_RUN = CAPSTAN_FAULTS=1 CAPSTAN_BIN=$${CAPSTAN_BIN:-$(CURDIR)/bin/capstan} unshare --mount bin/faults.test -test.v -test.timeout 0 -test.parallel $(or $(JOBS),3) -test.run
.PHONY: faults fault-damage fault-bugs fault-times fault-load faults-binaries
faults-binaries: build
	$(GO) test -vet=off -c -o bin/faults.test ./integration/faults

# Tests can step the wall clock of this capstan.
WRONG_CLOCK_BIN = $(CURDIR)/bin/wrongclock/capstan
.PHONY: build-wrongclock old-cluster
build-wrongclock:
	$(GO) build -tags wrongclock -ldflags=-checklinkname=0 -o $(WRONG_CLOCK_BIN) ./cmd/capstan

old-cluster: test-binaries build-wrongclock # the guides for servers, on a cluster that was installed a year ago
	CAPSTAN_BIN=$(WRONG_CLOCK_BIN) CAPSTAN_TEST_AGE_DAYS=365 RUN=$${RUN:-'^Test(GuidesOnServers|DisasterRecoveryGuide|RepairGuide.*)$$'} .ci/testrun mount

faults: export CAPSTAN_BIN ?= $(WRONG_CLOCK_BIN)
faults: faults-binaries build-wrongclock # kills, pauses, partitions, full disks and power loss under checkers; POOL=kinds|all CYCLES=n CODED_CYCLES=n SEED=n JOBS=clusters MOUNT=plain|pod|squashed FAULTS=regexp LASTS=seconds RUN=seed
	$(FAULTS_RUN) '^Test(Faults|Returns)$$/($(RUN))'

fault-damage: faults-binaries # each stored structure of a server with each fault of a disk, during a power cut; POOL=kinds|all RUN=plain|encrypted|drain|migration FAULTS=regexp SEED=n
	$(FAULTS_RUN) '^TestDamage$$/($(RUN))'

fault-bugs: export CAPSTAN_BIN = $(CURDIR)/bin/seededbugs/capstan
fault-bugs: faults-binaries # the snapshot checks of make faults must catch a seeded bug for each rule; RUN=SN4
	$(GO) build -tags seededbugs -o $(CAPSTAN_BIN) ./cmd/capstan
	$(FAULTS_RUN) '^TestSeededSnapshotBugs$$/($(RUN))'

fault-times: faults-binaries # how long applications pause for each fault; ROWS="1 2b" N=rounds JOBS=clusters
	$(FAULTS_RUN) '^TestFaultTimes$$'

fault-load: faults-binaries # a busy machine must cause no failover and no eviction; MINUTES=10 LOAD=20
	$(FAULTS_RUN) '^TestLoad$$'

.PHONY: churn
churn: build $(if $(WITH_S3),build-s3) # all features at random against a model, under faults; SEED=first SEEDS=n JOBS=clusters
	$(GO) test -vet=off -c -o bin/churn.test ./integration/churn
	CAPSTAN_CHURN=1 CAPSTAN_CHURN_S3=$(WITH_S3) CAPSTAN_BIN=$${CAPSTAN_BIN:-$(CURDIR)/bin/capstan} unshare --mount bin/churn.test \
		-test.v -test.timeout 0 -test.parallel $(or $(JOBS),1) -test.run '^TestChurn$$'

SCALE_RUN = CAPSTAN_SCALE=1 CAPSTAN_BIN=$${CAPSTAN_BIN:-$(CURDIR)/bin/capstan} bin/scale.test -test.v -test.timeout 0 $(if $(RUN),-test.run 'TestScale/($(RUN))')
.PHONY: scale scale-short scale-monitors scale-binaries
scale-binaries: build
	$(GO) test -vet=off -c -o bin/scale.test ./integration/scale

scale: scale-binaries # the cost of each operation at 1 and 10 times a usual size; RUN=regexp of rows, BEYOND=50 times the rank's cache
ifdef RUN
	$(SCALE_RUN)
else
	$(SCALE_RUN) -test.run TestScale/flood
	printf '%s\n' scale-part-1 scale-part-2 | \
		xargs -P 2 -I {} bash -c 'output=$$($(MAKE) -s {} 2>&1); status=$$?; echo "$$output"; exit $$status'
	$(MAKE) scale-monitors scale-disks
endif

.PHONY: scale-racks
scale-racks: test-binaries # 12 OSDs in three racks grow, split and lose a rack under load; OBJECTS=1000000
	OBJECTS=$(or $(OBJECTS),1000000) V=1 JOBS=1 RUN=RacksGrowSplit .ci/testrun real

scale-part-%:
	PARTS=2 PART=$* $(SCALE_RUN) -test.skip TestScale/flood

scale-monitors: # the monitors on real maps of 100 to 5000 OSDs; 100 000 attachments
	$(GO) test -vet=off -run '^$$' -bench 'Site|Life' -benchtime 1x -timeout 0 ./mon
	$(GO) test -vet=off -run '^$$' -bench Attachments -benchtime 50x ./internal/shell/auth

scale-disks: # scrub, recovery and client latency on emulated disks; the split of a large PG
	CAPSTAN_REAL=1 $(GO) test -vet=off -count=1 -timeout 0 -v ./sim/disksim
	$(GO) test -vet=off -run '^$$' -bench Split -benchtime 1x ./osd/server/store

scale-short: scale-binaries # the same at the small sizes that the soak runs
	seq 3 | xargs -P 3 -I {} bash -c 'output=$$(env "$$@" 2>&1); status=$$?; echo "$$output"; exit $$status' - \
		PARTS=3 PART={} $(SCALE_RUN) -test.short

.PHONY: lint compat
lint: # golangci-lint on the lines written after version 0.1.0; DIRS="client fuse" for some of them
	.ci/lint $(DIRS)

compat: # the Go API, verbs, flags, settings and metrics of every release are all there
	.ci/apidiff
	$(GO) test -run ReleasedNames ./cmd/capstan

check: lint compat python-check $(if $(WITH_S3),s3-check) ## run the linters, and check compatibility, import rules and the manual
	$(GO) vet ./...
	@bad=$$(gofmt -l .); if [ -n "$$bad" ]; then echo "not gofmt-ed:"; echo "$$bad"; exit 1; fi
	$(GO) test ./internal/archtest ./internal/doctest ./internal/shell/conf ./internal/base/metrics
	$(GO) test -run 'Fresh|Docs|Diagram' ./locker ./osd ./mds ./internal/base/wrong ./internal/base/sessiontable ./internal/app/cluster/health ./cmd/capstan

bench: # single components: messages, the journal, the store, the rank and its locks
	$(GO) test -run '^$$' -bench . -benchmem ./wire ./msgr ./journal ./osd/... ./mds ./locker

.PHONY: figures
figures: # measure the published figures and rewrite their tables and chart; needs an idle machine; FLAGS=-tiny to try it
	$(GO) run ./bench figures $(FLAGS)

.PHONY: compare
# It takes ROUNDS N BIG CAP ONLY OUT; see go run ./bench compare -help. RTT=1ms runs bench latency instead.
compare: ## benchmark beside other file systems or revisions; PEERS="capstan moosefs HEAD~1"
	$(GO) run ./bench $(if $(RTT),latency -rtt "$(RTT)",compare) $${PEERS:+-peers "$$PEERS"} $${ROUNDS:+-rounds "$$ROUNDS"} $${OUT:+-out "$$OUT"} \
		$${N:+-n "$$N"} $${BIG:+-big "$$BIG"} $${CAP:+-cap "$$CAP"} $${ONLY:+-only "$$ONLY"}

SIM ?= ./sim/...
sim: # OSDs and monitors (200 000 runs), ranks and clients under faults, from seeds, on all cores; SEEDS=n SEED=first for others, SIM=./sim/mdsim for one
	CAPSTAN_SIM_LONG=1 $(if $(SEEDS),CAPSTAN_SIM_SEEDS=$(SEEDS)) $(GO) test -vet=off -count=1 -v -timeout 0 $(SIM) | \
	  awk '/^=== /{next} {print} /TOTAL|^(ok|FAIL|--- FAIL)/{all=all "\n" $$0} END{print all}'

.PHONY: sim-seeds sim-digests
sim-digests: # a digest of all effects for each seed of sim/mdsim and sim/osdsim; SEEDS=n SEED=first for others
	@CAPSTAN_SIM_DIGESTS=$(or $(SEEDS),45) $(GO) test -vet=off -count=1 -v -run TestPrintDigests ./sim/mdsim ./sim/osdsim

sim-seeds: # find and record a new seed for each seeded bug of sim/mdsim that its seed has stopped catching
	CAPSTAN_SIM_PIN=1 CAPSTAN_SIM_SEEDS=5000 $(GO) test -vet=off -count=1 -timeout 0 -run TestSeededFaultsAreCaught ./sim/mdsim

diagrams: docs
docs: ## regenerate the pages that come out of tables
	$(GO) run ./cmd/capstan config --docs > docs/reference/config.md
	$(GO) run ./cmd/capstan metrics --docs > docs/reference/metrics.md
	$(GO) run ./cmd/capstan health --docs > docs/reference/health.md
	$(GO) test ./locker ./internal/base/wrong ./internal/base/sessiontable ./mds ./cmd/capstan -run 'Fresh|Docs|Diagram' -rewrite

.PHONY: lock-coverage
lock-coverage: # the rows of the lock tables that running ranks enter, and why the others are reserved
	@$(GOTEST) -count=1 -v -run '^TestLockCoverage$$' ./mds | sed -E '/^=== |--- PASS/d; s/^ *lockcoverage_test.go:[0-9]+: //'

.PHONY: explore
explore: # every state of all models of locks, sessions and loans, with counts: about an hour on one core, 8 GB
	CAPSTAN_EXPLORE=1 $(GO) test -vet=off -count=1 -v -timeout 3h -parallel 2 -run 'Explore|Crowd|Ranks' ./locker ./mds/internal/cut ./internal/base/sessiontable ./mds/internal/readreplica
