package faults

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// keptFiles is how many newer files are written, over several faults, before a file is read.
const keptFiles = 200

// readingTime keeps the reader's steps short when it falls behind the writer on a busy machine.
// Progress counts only at the end of a step.
const readingTime = time.Second

// syncedFiles checks that a file is whole once it and its directory have been synced.
type syncedFiles struct {
	dir string

	mu       sync.Mutex
	synced   []string // oldest first
	verified int
}

// contentOf ranges from inline files to those of many blocks.
func contentOf(path string) []byte {
	source := rand.NewChaCha8(sha256.Sum256([]byte(path)))
	rng := rand.New(source)
	data := make([]byte, 1+rng.IntN(1<<(8+rng.IntN(11))))
	_, _ = source.Read(data) // never fails
	return data
}

func verifyFile(a *agent, path string) error {
	want := contentOf(path)
	got, err := a.get(path, len(want)+1)
	if errors.Is(err, unix.ENOENT) || err == nil && !bytes.Equal(got, want) {
		return violated("%s differs from what was written: %d of %d bytes (%v)", path, len(got), len(want), err)
	}
	return err
}

func (s *syncedFiles) writer(c *client) step {
	n := 0
	return func(*rand.Rand) error {
		n++
		path := fmt.Sprintf("%s/%d", s.dir, n)
		if err := c.put(path, contentOf(path)); err != nil {
			return err
		}
		if err := c.syncDir(s.dir); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.synced = append(s.synced, path)
		return nil
	}
}

// reader verifies and removes the oldest files.
func (s *syncedFiles) reader(c *client) step {
	return func(*rand.Rand) error {
		s.mu.Lock()
		old := slices.Clone(s.synced[:max(0, len(s.synced)-keptFiles)])
		s.mu.Unlock()
		began := time.Now()
		for _, path := range old {
			if err := verifyFile(c.agent, path); err != nil {
				return err
			}
			s.mu.Lock()
			s.synced, s.verified = s.synced[1:], s.verified+1
			s.mu.Unlock()
			if err := c.unlink(path); err != nil || time.Since(began) > readingTime {
				return err
			}
		}
		return nil
	}
}

func (s *syncedFiles) verifyAll(c *client) (err error) {
	for _, path := range s.synced {
		err = errors.Join(err, verifyFile(c.agent, path))
		s.verified++
	}
	return err
}
