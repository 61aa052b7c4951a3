.PHONY: churn
churn: build ## all features at random against a model, under faults; SEED=first SEEDS=n JOBS=clusters
	$(GO) test -vet=off -c -o bin/churn.test ./integration/churn
	CAPSTAN_CHURN=1 CAPSTAN_BIN=$${CAPSTAN_BIN:-$(CURDIR)/bin/capstan} unshare --mount bin/churn.test \
		-test.v -test.timeout 0 -test.parallel $(or $(JOBS),1) -test.run '^TestChurn$$'
