// Package integration runs whole clusters through real mounts.
//
//	harness/   a cluster of separate processes, its mounts
//	leash/     tests with mounts end, whatever hangs, and leave nothing behind
//	storm/     two mounts against a model that knows every answer
//	posix/     what POSIX promises of one directory
//	*_test.go  the above on Capstan, crashes, real programs, bad input
//
// `make integration` runs them all. CAPSTAN_REAL=1 (`make real`) selects the long forms. CAPSTAN_TEST_RANKS=3
// (`make moved`) hands the directories of any test around among three ranks while it runs.
package integration
