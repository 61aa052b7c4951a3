// Package poolcopy is a client's part in moving a file's data to another pool. It copies the objects past
// all caches, and leaves each decision to the rank; see package poolmove for the steps and their errors.
package poolcopy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/internal/base/poolmove"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// stopPatience is how long a cancelled move still waits for its writes and for the rank.
	stopPatience = 10 * time.Second
	// switchPatience is how long a reader that has come meanwhile gets to release the file.
	switchPatience = 2 * time.Second
	pause          = 100 * time.Millisecond
)

// ErrReadBack says that the target has returned other bytes than were written.
var ErrReadBack = errors.New("the copy differs when it is read back")

// Options say what to move.
type Options struct {
	Ino    wire.Ino
	Pool   uint32
	From   uint32    // unless 0, a file in another pool than this fails with EDOM
	Since  wire.Time // no time of the file may be later
	DryRun bool
	// Admit precedes each piece of up to n bytes, which is in memory twice until done. It may wait.
	Admit func(ctx context.Context, n uint64) (done func(), _ error)
	// Copied counts bytes that were read back. It is called concurrently.
	Copied func(n uint64)
}

// Link is a client as it is between two evictions. A move cannot outlast it.
type Link struct {
	Owner    wire.Instance // as which OSDs writes
	OSDs     snapio.Objecter
	Validity time.Duration // of its sessions
	// Leftovers says that the target may have objects of the file past its end: the file may once have been
	// longer, and the client's map has a loss in the target.
	Leftovers bool
}

// Asker sends a step to the file's rank, and returns the value of the reply.
type Asker func(ctx context.Context, payload []byte) ([]byte, error)

// Move is one attempt.
type Move struct {
	Options
	Link
	send     Asker
	id       uint64
	patience context.Context // ends stopPatience after that of Run
}

// New returns a move that has not begun.
func New(options Options, link Link, ask Asker) *Move {
	return &Move{Options: options, Link: link, send: ask, id: rand.Uint64()}
}

// Run moves the file. When it returns, the file has one copy, unless the error is about the cleanup.
func (m *Move) Run(ctx context.Context) error {
	if m.DryRun {
		_, err := m.ask(ctx, poolmove.Check)
		return err
	}
	patience, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopPatience, giveUp) })()
	m.patience = patience
	grant, err := m.ask(patience, poolmove.Begin)
	if err != nil {
		return err
	}
	c := newCopier(m, grant)
	err = m.copyAndSwitch(ctx, c)
	if c.writes.Load() > 0 { // the rank cleans up once the session has ended
		return err
	}
	if endErr := m.end(); endErr != nil {
		// The cause is text only, so that the caller does not take this for a file that was merely skipped.
		return fmt.Errorf("its rank has yet to remove one of its two copies: %s", errors.Join(err, endErr).Error())
	}
	return err
}

func (m *Move) copyAndSwitch(ctx context.Context, c *copier) error {
	copying, stop := context.WithCancelCause(ctx)
	renewed := make(chan struct{})
	go func() {
		defer close(renewed)
		stop(m.renew(copying, c))
	}()
	err := c.copyAll(copying)
	if err == nil {
		err = m.switchPool(copying)
	}
	stop(nil)
	<-renewed
	if err == nil || ctx.Err() != nil {
		return err
	}
	// A file that has changed can cause any error of the copy, and then the rank knows better.
	if _, verdict := m.ask(ctx, poolmove.Renew); errors.Is(verdict, syscall.ECANCELED) {
		return verdict
	}
	return err
}

// renew keeps the move alive and its Keep fresh, until it has become pointless. A rank that has imported
// the file waits for twice the validity.
func (m *Move) renew(ctx context.Context, c *copier) error {
	for sleep(ctx, max(m.Validity/3, pause)) == nil {
		grant, err := m.ask(ctx, poolmove.Renew)
		if errors.Is(err, syscall.EEXIST) { // the switch has overtaken it
			<-ctx.Done()
		}
		if err != nil {
			return err
		}
		c.keep.Store(grant.Keep)
	}
	return nil
}

func (m *Move) switchPool(ctx context.Context) error {
	for busy := time.Duration(0); ; {
		_, err := m.ask(m.patience, poolmove.Switch)
		switch {
		case errors.Is(err, syscall.EEXIST): // it was sent again after a failover
			return nil
		case errors.Is(err, syscall.EBUSY) && busy < switchPatience:
			busy += pause
		case !errors.Is(err, syscall.EINPROGRESS):
			return err
		}
		if err := sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// end waits until the rank has removed the needless copy. Each request waits a while at the rank.
func (m *Move) end() error {
	for {
		switch _, err := m.ask(m.patience, poolmove.End); {
		case errors.Is(err, syscall.ESTALE): // the file has been purged, or the rank has taken over
			return nil
		case !errors.Is(err, syscall.EINPROGRESS):
			return err
		}
	}
}

func (m *Move) ask(ctx context.Context, step poolmove.Step) (grant poolmove.Grant, _ error) {
	payload, err := wire.Append(nil, &poolmove.Request{Step: step, Owner: m.Owner, ID: m.id, Pool: m.Pool, Since: m.Since})
	if err != nil {
		return grant, err
	}
	value, err := m.send(ctx, payload)
	if err != nil || len(value) == 0 {
		return grant, err
	}
	return grant, wire.Unmarshal(value, &grant)
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
