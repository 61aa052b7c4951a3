package integration

import (
	"os"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// Hosts append in turn, and the other one stats the file just as the appender stores its buffer.
func TestSharedFileStatMeetsAFlush(t *testing.T) {
	h := newTwoHosts(t)
	h.open("log", os.O_WRONLY|os.O_APPEND)
	must(t, h.files[0].Close())
	record := make([]byte, 5000)
	rng := seeds.Rand(t)
	for round, end := 0, time.Now().Add(3*time.Second); time.Now().Before(end); round++ {
		ours, theirs := h.mounts[round%2]+"/log", h.mounts[1-round%2]+"/log"
		f, err := os.OpenFile(ours, os.O_WRONLY|os.O_APPEND, 0)
		must(t, err)
		for _, f := range []*os.File{f, h.oracle} {
			_, err = f.Write(record)
			must(t, err)
		}
		must(t, f.Close())
		record = record[:100]
		time.Sleep(time.Duration(rng.IntN(1000<<(round%3))*(round%5)/4) * time.Microsecond)
		h.stat(theirs)
		for range 3 {
			h.stat(ours)
			time.Sleep(300 * time.Microsecond)
		}
	}
}
