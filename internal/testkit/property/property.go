// Package property runs the checks of the rapid library with the seeds of package seeds.
package property

import (
	"errors"
	"flag"
	"strconv"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

var configure sync.Once

// Check is rapid.Check. The flag -rapid.seed, which a failure prints, overrides the first seed.
func Check(t *testing.T, holds func(*rapid.T)) {
	t.Helper()
	first := strconv.FormatUint(seeds.First(t), 10)
	configure.Do(func() {
		// Rapid replays the files of earlier failures, so one run would change the next.
		err := flag.Set("rapid.nofailfile", "true")
		if seed := flag.Lookup("rapid.seed").Value; seed.String() == "0" {
			err = errors.Join(err, seed.Set(first))
		}
		if err != nil {
			t.Fatalf("configure rapid: %v", err)
		}
	})
	rapid.Check(t, holds)
}
