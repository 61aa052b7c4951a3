package store

import (
	"bytes"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// rekeyBytes limits the records that one step reads.
	rekeyBytes = 1 << 20
	// rekeyPause is the least time between two steps.
	rekeyPause = 10 * time.Millisecond
	// rekeyAfterSplit keeps steps from coming between the splits of one map. Each of those would
	// have to wait for a checkpoint.
	rekeyAfterSplit = 100 * time.Millisecond
)

// rekeyer is the state of the background pass that drains backlogs, oldest first. The pass writes
// nothing itself: it marks objects as changed, and checkpoints store them with the cursor. Its work
// is not logged, so a crash only repeats the last step. Store.mu guards the fields.
type rekeyer struct {
	backlogs  []*backlog
	oldKeys   [][]byte // for the next checkpoint to delete
	notBefore time.Time
	work      chan struct{}
}

func (r *rekeyer) wake() {
	select {
	case r.work <- struct{}{}:
	default:
	}
}

// save adds what has changed to b. It returns the backlogs that are gone once b is stored.
func (r *rekeyer) save(b *batch) (drained []*backlog) {
	for _, key := range r.oldKeys {
		b.set(bktObj, key, nil)
	}
	r.oldKeys = nil
	for _, l := range r.backlogs {
		if l.drained {
			b.set(bktPG, l.key(), nil)
			drained = append(drained, l)
		} else if l.changed {
			b.set(bktPG, l.key(), l.encode())
		}
		l.changed = false
	}
	return drained
}

var _ osd.DeferredSplitter = (*Store)(nil)

// Splitting implements osd.DeferredSplitter.
func (s *Store) Splitting(id wire.PGID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.pgs[id]
	return p != nil && p.splitting()
}

// rekeyLoop rests after each step for as long as the step took, so a slow disk gets fewer of them.
func (s *Store) rekeyLoop() {
	for pause := rekeyPause; ; {
		select {
		case <-s.stop:
			return
		case <-s.rekey.work:
		}
		select {
		case <-s.stop:
			return
		case <-time.After(pause):
		}
		s.mu.Lock()
		began, more, wait := time.Now(), len(s.rekey.backlogs) > 0, s.rekey.notBefore
		s.mu.Unlock()
		if !more {
			continue
		}
		if began.After(wait) && s.rekeyStep() != nil {
			return // the store has failed, or is closing
		}
		pause = max(rekeyPause, time.Since(began))
		s.rekey.wake()
	}
}

// rekeyStep advances the oldest backlog by at most half a checkpoint's keys, and stores the result.
func (s *Store) rekeyStep() error {
	s.mu.Lock()
	if len(s.rekey.backlogs) == 0 {
		s.mu.Unlock()
		return nil
	}
	b, db, limit := s.rekey.backlogs[0], s.meta, max(s.dirtyKeyLimit()/2, 1)
	prefix, after := pgKey(b.parent.id), b.cursor
	s.mu.Unlock()

	// Records only ever leave a backlog, so this scan misses none although it runs without mu.
	var names []string
	size, last := 0, true
	err := db.scan(bktObj, append(bytes.Clone(prefix), after+"\x00"...), func(k, v []byte) bool {
		if !bytes.HasPrefix(k, prefix) {
			return false
		}
		if last = len(names) < limit && size < rekeyBytes; last {
			names, size = append(names, string(k[len(prefix):])), size+len(v)
		}
		return last
	})
	for i := 0; i < len(names) && err == nil; i++ {
		err = s.rekeyObject(b, names[i])
	}
	s.mu.Lock()
	if err == nil {
		b.drained, s.moved = last, true
	} else if !s.closing {
		s.fail(fmt.Errorf("finish the split of pg %v: %w", b.parent.id, err))
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	return s.Checkpoint()
}

// rekeyObject moves the cursor to name. It takes mu for one object only, to delay no request.
func (s *Store) rekeyObject(b *backlog, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return ErrClosed
	}
	if heir, ok := b.heirOf(name); ok {
		o, err := s.object(s.pg(heir), name)
		if err != nil {
			return err
		}
		if o.backlog != nil {
			s.touch(o)
			s.moved = true
		}
	}
	b.cursor, b.changed = name, true
	return nil
}
