package scale

import (
	"log"
	"os"
	"strconv"
	"testing"

	"github.com/capstan-fs/capstan/integration/leash"
)

func TestMain(m *testing.M) {
	if which := os.Getenv(rackVariable); which == "" {
		leash.Main(m)
	} else if err := runRack(which); err != nil {
		log.Fatal(err)
	}
}

// onRequest skips a test that make has not asked for.
func onRequest(t *testing.T) {
	if os.Getenv("CAPSTAN_SCALE") == "" {
		t.Skip("make scale")
	}
}

// number reads a positive number from the environment.
func number(t *testing.T, name string, otherwise int) int {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s=%q: want a positive number", name, text)
	}
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
