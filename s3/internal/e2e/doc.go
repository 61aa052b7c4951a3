// Package e2e tests the gateway's program with real clients, on a cluster of real processes.
// `make s3-test` runs it in a network namespace that has only 127.0.0.1.
package e2e
