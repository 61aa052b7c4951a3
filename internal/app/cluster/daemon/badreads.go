package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/wire"
)

const (
	badReadsFile   = "bad-reads.json"
	badReadsFormat = 1
	badReadsEvery  = time.Second
)

// badReads keeps the number of an OSD's corrupt and failed reads across restarts. Each bad block is
// replaced when it is found, so nothing else would recall that the disk has had any.
type badReads struct {
	path    string
	counter func() health.BadReads // of this process
	log     zerolog.Logger

	mu      sync.Mutex
	record  badReadsRecord
	counted health.BadReads // the part of the counter that has been added
	unsaved bool
	failing bool // the last save
}

type badReadsRecord struct {
	Format int    `json:"format"`
	Store  string `json:"store"` // a new disk begins at zero
	health.BadReads
}

func loadBadReads(path string, store wire.UUID, counter func() health.BadReads, log zerolog.Logger) *badReads {
	b := &badReads{path: path, counter: counter, log: log}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &b.record)
	}
	if err == nil && b.record.Format != badReadsFormat {
		err = fmt.Errorf("it has format %d, and this program reads format %d", b.record.Format, badReadsFormat)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn().Err(err).Str("file", path).Msg("earlier bad reads are not known")
	}
	if err != nil || b.record.Store != store.String() {
		b.record = badReadsRecord{Format: badReadsFormat, Store: store.String()}
	}
	return b
}

// update adds the new bad reads, or forgets all. It returns the count even if it cannot be saved.
func (b *badReads) update(forget bool) (health.BadReads, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := b.counter(); now.Count > b.counted.Count || now.Forgotten > b.counted.Forgotten {
		if now.Count > b.counted.Count {
			b.record.Count += now.Count - b.counted.Count
			b.record.Last = time.Now().UTC()
		}
		b.record.Forgotten += now.Forgotten - b.counted.Forgotten
		b.counted = now
		b.unsaved = true
	}
	if forget {
		b.record.BadReads, b.unsaved = health.BadReads{}, true
	}
	if !b.unsaved {
		return b.record.BadReads, nil
	}
	text, err := json.Marshal(b.record)
	if err == nil {
		err = atomicfile.Write(b.path, text, 0o644)
	}
	if err != nil && !b.failing {
		b.log.Warn().Err(err).Msg("a restart would forget this disk's bad reads")
	}
	b.unsaved, b.failing = err != nil, err != nil
	return b.record.BadReads, err
}

// current is update for those who can do without the file. A failure is in the log.
func (b *badReads) current() health.BadReads {
	reads, _ := b.update(false)
	return reads
}

// serve saves new bad reads until stop is called, and adds the admin commands.
func (b *badReads) serve(reg *admin.Registry) (stop func()) {
	reg.Register("bad-reads", func(json.RawMessage) (any, error) { return b.current(), nil })
	reg.Register("clear-bad-reads", func(json.RawMessage) (any, error) { return b.update(true) })
	stopping := make(chan struct{})
	var saving sync.WaitGroup
	saving.Go(func() {
		for running := true; running; b.current() {
			select {
			case <-time.After(badReadsEvery):
			case <-stopping:
				running = false
			}
		}
	})
	return func() {
		close(stopping)
		saving.Wait()
	}
}
