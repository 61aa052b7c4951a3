package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// A window costs the rank an ask and a report for each client, and a path for each row. It is made
// so long that these are a fixed small share of it, however many clients and watchers there are.
const (
	minWindow       = time.Second
	windowPerClient = 10 * time.Millisecond
	windowPerRow    = time.Millisecond

	reportTime  = 250 * time.Millisecond // for clients to answer; later reports count in the next window
	keptWindows = 8                      // for watchers that are held up by another rank
	watchLimit  = 15 * time.Second       // a watch ends when nobody has asked for so long
)

// topService answers the admin command "top". The first one starts a watch of the rank, which all
// later ones share. Daemon.mu guards the fields.
type topService struct {
	d       *Daemon
	running bool
	asked   int64 // when the latest command came
	cursor  int64 // when the newest window was published, or the watch began
	next    int64 // when the next one will be
	windows []encodedWindow
}

type encodedWindow struct {
	cursor int64
	json   json.RawMessage
}

// command returns the windows after a cursor of an earlier reply; none without one.
func (t *topService) command(args json.RawMessage) (any, error) {
	var after int64
	if arg := word(args); arg != "" {
		var err error
		if after, err = strconv.ParseInt(arg, 10, 64); err != nil {
			return nil, fmt.Errorf("%.40q is not the cursor of an earlier reply", arg)
		}
	}
	d := t.d
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.rank == nil || d.ended:
		return nil, errors.New("this daemon has no rank")
	case d.state < clustermap.RankActive:
		return nil, fmt.Errorf("the rank is in state %v", d.state)
	}
	t.asked = now()
	if !t.running {
		t.running, t.cursor, t.next = true, t.asked, t.asked+int64(minWindow+reportTime)
		go t.run()
	}
	reply := usage.Reply[json.RawMessage]{Windows: []json.RawMessage{}, Cursor: strconv.FormatInt(t.cursor, 10), NextMs: max(0, t.next-t.asked) / 1e6}
	for _, w := range t.windows {
		if after != 0 && w.cursor > after {
			reply.Windows = append(reply.Windows, w.json)
		}
	}
	return reply, nil
}

// run cuts and publishes windows until nobody asks for them or the daemon ends.
func (t *topService) run() {
	var watch *mds.UsageWatch
	var cutAt int64
	t.locked(func() {
		watch = t.d.rank.WatchUsage()
		cutAt = t.askClients(watch, 0, true)
	})
	for rows, watched := 0, true; watched && t.sleep(time.Duration(cutAt-now())); {
		t.locked(func() {
			watch.Cut()
			cutAt = t.askClients(watch, rows, false)
		})
		if !t.sleep(reportTime) {
			return
		}
		var window usage.Window
		t.locked(func() { window = watch.Take() })
		rows = 0
		for _, a := range window.Actors {
			rows += len(a.Rows)
		}
		encoded, err := json.Marshal(window) // not under the lock
		t.locked(func() {
			if watched = err == nil && now()-t.asked < int64(watchLimit); watched {
				t.publish(encoded, cutAt)
			} else {
				watch.Stop()
				t.running, t.windows = false, nil
			}
		})
		if err != nil {
			t.d.log.Error().Err(err).Msg("encode a window of capstan top")
		}
	}
}

func (t *topService) publish(window json.RawMessage, nextCut int64) {
	t.cursor, t.next = now(), nextCut+int64(reportTime)
	t.windows = append(t.windows[max(0, len(t.windows)+1-keptWindows):], encodedWindow{t.cursor, window})
}

// askClients begins a window at the clients, and returns when to end it. An ask shows no state, so
// it waits neither for the journal nor for the lease.
func (t *topService) askClients(watch *mds.UsageWatch, rows int, first bool) (cutAt int64) {
	clients := watch.Reporters()
	length := max(minWindow, time.Duration(len(clients))*windowPerClient+time.Duration(rows)*windowPerRow)
	ask := &wire.UsageAsk{ForMs: uint32((length + watchLimit).Milliseconds()), First: first}
	for _, key := range clients {
		t.d.sendOne(&mds.Send{To: key, Msg: ask})
	}
	cutAt = now() + int64(length)
	if first {
		t.next = cutAt + int64(reportTime)
	}
	return cutAt
}

// locked runs fn with the daemon's lock and the rank's clock set, and flushes what it has sent.
func (t *topService) locked(fn func()) {
	d := t.d
	d.mu.Lock()
	d.rank.Clock(now())
	fn()
	touched := d.takeTouched()
	d.mu.Unlock()
	flush(touched, nil)
}

// sleep returns false if the daemon ends first.
func (t *topService) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-t.d.ctx.Done():
		return false
	}
}
