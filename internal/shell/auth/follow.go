package auth

import (
	"context"
	"errors"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// One round of following tries this often. The next message with maps starts another.
const (
	followTries = 30
	followPause = time.Second
)

// follower is the progress of a process in a replacement of the CA. renewer.mu guards it.
type follower struct {
	running   bool
	done      uint64 // the epoch of the last key map that needs nothing more
	exchanged uint64 // the generation of the CA for which the file tickets were exchanged
	reported  uint64 // the generation that the monitors know the key file to have
	warned    bool   // of a key file that cannot be written
}

// observe takes a key map, which may be nil or old. It ends the trust in a retired CA before it
// returns. All else that a replacement needs happens in the background.
func (r *renewer) observe(keys *wire.KeyMap) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if keys != nil && keys.Epoch > r.keys.Epoch {
		r.keys = keys
		r.dropRetired()
	}
	f := &r.follower
	if idle := r.keys.NextCA == 0 && !r.file.behind(r.creds); idle || f.running || f.done == r.keys.Epoch {
		return
	}
	f.running = true
	go r.follow()
}

func (r *renewer) follow() {
	for tries := 1; ; tries++ {
		r.mu.Lock()
		keys, f := r.keys, r.follower
		r.mu.Unlock()
		err := r.catchUp(keys.NextCA, &f)
		if err == nil || errors.Is(err, msgr.ErrDenied) {
			f.done = keys.Epoch
		} else if tries == followTries {
			r.log.Warn().Err(err).Str("key", r.current().identity.Name).Msg("cannot change to the cluster's new CA yet")
		}
		r.mu.Lock()
		f.running = f.done != r.keys.Epoch && tries < followTries
		r.follower = f
		r.mu.Unlock()
		if !f.running {
			return
		}
		if err != nil {
			time.Sleep(followPause)
		}
	}
}

// catchUp prepares the process for the CA of generation next, if that is not 0, and updates the key
// file. Tickets come first, because the monitors take the new certificate for the sign that the
// process is ready.
func (r *renewer) catchUp(next uint64, f *follower) error {
	ctx := context.Background()
	if next > f.exchanged && r.current().identity.Path != "" {
		if err := r.exchangeTickets(ctx, next); err != nil {
			return err
		}
		f.exchanged = next
	}
	if next > r.all().newest().generation {
		if err := r.renew(ctx, next); err != nil {
			return err
		}
	}
	saved, err := r.file.save(r.all())
	if err != nil && !f.warned {
		f.warned = true
		r.log.Warn().Err(err).Msg("cannot save the cluster's new CA: run `capstan auth renew` on a writable copy of the configuration, and install that")
	}
	if saved && next > f.reported && r.all().of(next) != nil {
		if _, err := r.askLeader(ctx, request{Saved: next}); err != nil {
			return err
		}
		f.reported = next
	}
	return nil
}

// reload takes over a newer CA that another process has written to the key file.
func (r *renewer) reload() bool {
	cs, err := r.file.load()
	if err != nil {
		r.log.Debug().Err(err).Msg("the key file has no newer CA")
	}
	if cs == nil || !r.all().behind(cs) {
		return false
	}
	r.install(cs)
	return true
}
