package server

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
)

// maxFetchers is how many reads wait for the disk at the same time. Each has a buffer.
const maxFetchers = 16

// fetcher carries reads out beside the core: a goroutine for each that waits, up to maxFetchers,
// none when nobody reads. They hand over what they have read and go on; they never wait for the
// core, which may wait, in Submit, for a checkpoint that waits for them.
type fetcher struct {
	mu sync.Mutex
	// The clients' reads and the background jobs have goroutines of their own, so that neither
	// waits behind the other.
	reads, jobs fetchQueue
	got         []osd.Event // EvFetched, for whoever enters the core next
	kick        chan struct{}
	epoch       atomic.Uint64 // of the core's map, stored before the core gets it
}

type fetchQueue struct {
	waiting []fetch
	running int
}

// fetch is a read or a job, with the connection of its Reply if it has one.
type fetch struct {
	osd.Fetch
	conn  *msgr.Conn
	epoch uint64 // fetcher.epoch in its step
}

// withConns appends the core's fetches to list; called with mu held.
func (d *Daemon) withConns(list []fetch, from []osd.Fetch) []fetch {
	for i := range from {
		list = append(list, fetch{from[i], d.conns[from[i].Reply.Conn], d.fetcher.epoch.Load()})
	}
	return list
}

// startFetches implements osd.Config.StartFetches.
func (d *Daemon) startFetches(list []osd.Fetch) { d.fetch(d.withConns(nil, list)) }

// fetch queues reads. The caller holds mu or a count of wg.
func (d *Daemon) fetch(list []fetch) {
	f := &d.fetcher
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, x := range list {
		q := &f.reads
		if x.Background {
			q = &f.jobs
		}
		if q.waiting = append(q.waiting, x); q.running < maxFetchers {
			q.running++
			d.wg.Add(1)
			go d.fetchLoop(q)
		}
	}
}

// fetchLoop reads until there is nothing to read.
func (d *Daemon) fetchLoop(q *fetchQueue) {
	defer d.wg.Done()
	f := &d.fetcher
	for {
		f.mu.Lock()
		if len(q.waiting) == 0 {
			q.running--
			f.mu.Unlock()
			return
		}
		x := q.waiting[0]
		q.waiting[0] = fetch{}
		q.waiting = q.waiting[1:]
		f.mu.Unlock()

		ev := d.read(&x.Fetch)
		switch {
		case d.ctx.Err() != nil:
		case x.conn == nil || ev.Bad || x.epoch != f.epoch.Load():
			f.report(ev)
			select {
			case f.kick <- struct{}{}:
			default:
			}
		default: // the core hears of it with the next message or tick
			f.report(osd.Event{Kind: osd.EvFetched, Now: now(), Seq: x.ID, Answered: true})
			if err := x.conn.SendSummed(uint64(x.Reply.Tid), x.Reply.Msg, ev.CRC, ev.Got[0]); err != nil {
				x.conn.Close() // its client is gone or does not read: it will ask again
			}
			x.conn.Flush()
		}
	}
}

// read finishes every Later of x.
func (d *Daemon) read(x *osd.Fetch) osd.Event {
	ev := osd.Event{Kind: osd.EvFetched, Seq: x.ID}
	for _, l := range x.Read {
		if ev.Bad || d.ctx.Err() != nil {
			l.Drop()
			continue
		}
		began := time.Now()
		b, crc, err := l.Fetch(msgr.Buffer)
		if !x.Background {
			d.disk.read(time.Since(began), l.Len())
		}
		if err != nil {
			if ev.Bad = true; !errors.Is(err, osd.ErrOvertaken) {
				d.log.Warn().Err(err).Int32("osd", int32(d.cfg.ID)).Msg("read")
			}
			continue
		}
		ev.Got, ev.CRC = append(ev.Got, b), crc
	}
	return ev
}

func (f *fetcher) report(ev osd.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.got = append(f.got, ev)
}

// take returns the events that the core has not had yet.
func (f *fetcher) take() []osd.Event {
	f.mu.Lock()
	defer f.mu.Unlock()
	got := f.got
	f.got = nil
	return got
}

// catchUp tells the core what was read.
func (d *Daemon) catchUp() { d.enter(func(int64) {}) }

// arrivals does so at once for what the core has still to act on.
func (d *Daemon) arrivals() {
	defer d.wg.Done()
	for {
		select {
		case <-d.fetcher.kick:
			d.catchUp()
		case <-d.ctx.Done():
			return
		}
	}
}
