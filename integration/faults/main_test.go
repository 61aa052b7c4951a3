package faults

import (
	"os"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

func TestMain(m *testing.M) { site.Main(m) }

// onRequest skips a test that make has not asked for.
func onRequest(t *testing.T, target string) {
	if os.Getenv("CAPSTAN_FAULTS") == "" {
		t.Skip("make " + target)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patience bounds the waits for applications to go on.
const patience = 90 * time.Second
