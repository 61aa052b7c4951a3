package integration

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/capstan-fs/capstan/integration/leash"
)

// In one process and one after the other, these tests would take hours. So go test runs only those
// that -run names.
func TestMain(m *testing.M) {
	flag.Parse()
	if run := flag.Lookup("test.run").Value; run.String() == "" && flag.Lookup("test.list").Value.String() == "" {
		fmt.Fprintln(os.Stderr, "skipping the tests with real mounts: run make test as root, or name some with -run")
		if err := run.Set("^$"); err != nil {
			panic(err)
		}
	}
	leash.Main(m)
}
