package integration

import (
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
)

// Beside a writer a reader gets Fr without the size. It must still learn of a truncation.
func TestReadBesideWriterSeesTruncation(t *testing.T) {
	c := harness.Up(t)
	a, b := c.Mount(), c.Mount("--caps-wanted-delay", "100ms")
	writer, err := os.Create(a + "/f")
	must(t, err)
	reader, err := os.OpenFile(b+"/f", os.O_RDONLY|syscall.O_DIRECT, 0)
	must(t, err)
	got := make([]byte, 4)
	for round := range 3 {
		_, err = writer.WriteAt([]byte("12345678"), 0)
		must(t, err)
		_, err = reader.ReadAt(make([]byte, 8), 0)
		must(t, err)
		_, err = reader.Stat()
		must(t, err)
		_, err = writer.WriteAt([]byte("1"), 0) // takes Fc, and with it the notice of the truncation
		must(t, err)
		time.Sleep(400 * time.Millisecond) // the reader stops wanting Fr
		must(t, writer.Truncate(0))
		_, err = writer.WriteAt([]byte("a"), 0)
		must(t, err)
		if n, err := reader.ReadAt(got, 0); !errors.Is(err, io.EOF) || string(got[:n]) != "a" {
			t.Errorf("round %d: read %q, %v", round, got[:n], err)
		}
	}
	must(t, errors.Join(writer.Close(), reader.Close()))
}
