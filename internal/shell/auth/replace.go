package auth

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

// settleTime is how long the processes of a cluster may take to find a new leading monitor.
const settleTime = 5 * time.Second

// Peer is a process that a monitor is connected to.
type Peer struct {
	Name     string // such as "osd.3 on 10.0.0.1"
	Kind     wire.Kind
	Identity *wire.Identity // nil: it has no key, or did not answer
	CA       uint64         // the generation of the CA that the connection uses
	Level    wire.Level
}

// beginReplacement creates the next CA, unless there is one.
func (a *Authority) beginReplacement() error {
	ring := a.mon.Ring()
	switch {
	case !ring.Required:
		return errors.New("the cluster is still open: finish securing it with `capstan auth require` first")
	case !a.mon.Finalized():
		return errors.New("monitors of version 0.2.0 cannot replace the CA: upgrade all servers and run `capstan mon finalize` first")
	}
	generation := max(ring.Epoch+1, uint64(time.Now().UnixMicro()))
	cert, key, err := newCA(a.cfg.Cluster, generation)
	if err != nil {
		return err
	}
	return a.commit(keyring.Edit{Begin: &keyring.NextCA{Generation: generation, Cert: cert, Key: key}})
}

// nextPair derives the key pair that a shared key has under the next CA.
func nextPair(next *keyring.NextCA, id wire.KeyID) keyring.Pair {
	mac := hmac.New(sha256.New, next.Key)
	mac.Write(binary.BigEndian.AppendUint64([]byte("capstan shared key"), uint64(id)))
	seed := mac.Sum(nil)
	return keyring.Pair{Key: id, Private: seed, Public: ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)}
}

func (a *Authority) settled() bool {
	since := a.leadsSince.Load()
	return since != nil && time.Since(*since) >= settleTime
}

// dependents describes all that would fail without the old CA. The first list is about running
// monitors, which cannot be left behind: they could not restart, and nobody could renew their keys.
func (a *Authority) dependents(ring *keyring.Ring) (monitors, others []string) {
	if ring.Next == nil {
		return nil, nil
	}
	if !a.settled() {
		monitors = append(monitors, "the monitors have just elected a leader")
	}
	for _, m := range a.mon.Monitors() {
		switch {
		case m.Identity == nil:
			others = append(others, m.Name+" does not answer: start it, or remove its server")
		case m.CA != ring.Next.Generation || ring.Pending(m.Identity.Key):
			monitors = append(monitors, m.Name+" has not saved the new CA: see its log")
		}
	}
	for _, p := range a.mon.Peers() {
		switch {
		case p.Identity == nil || p.CA == ring.Next.Generation:
		case p.Level < wire.Level3:
			others = append(others, fmt.Sprintf("%s (key %s) runs version 0.2.0: upgrade it", p.Name, p.Identity.Name))
		default:
			others = append(others, fmt.Sprintf("%s (key %s) still uses the old CA", p.Name, p.Identity.Name))
		}
	}
	for id := range ring.PendingKeys() {
		switch k, inForce := ring.ByID(id); {
		case !inForce:
		case k.Identity.Role == wire.RoleDaemon:
			others = append(others, fmt.Sprintf("key %s was not renewed: start its server, or remove that", k.Identity.Name))
		case k.Private != nil:
			others = append(others, fmt.Sprintf("key %s was not renewed: run `capstan auth renew` where its file is, or fetch it again after --force", k.Identity.Name))
		default:
			others = append(others, fmt.Sprintf("key %s was not renewed: run `capstan auth renew` where its file is, or revoke it", k.Identity.Name))
		}
	}
	slices.Sort(others)
	return monitors, slices.Compact(others)
}

// finishReplacement retires the old CA, unless it returns somebody to wait for. It may be repeated.
func (a *Authority) finishReplacement(generationText string, force bool) (p Progress, err error) {
	generation, err := strconv.ParseUint(generationText, 10, 64)
	ring := a.mon.Ring()
	switch {
	case err != nil:
		return p, err
	case generation <= ring.Generation:
		return Progress{Finished: true}, nil
	case generation != ring.Newest():
		return p, errors.New("that replacement of the CA is not under way")
	}
	monitors, others := a.dependents(ring)
	p.Dependents = append(monitors, others...)
	if len(monitors) > 0 || len(others) > 0 && !force {
		return p, nil
	}
	f := &keyring.Finish{Generation: generation}
	for k := range ring.Keys() {
		if k.Private != nil {
			f.Shared = append(f.Shared, nextPair(ring.Next, k.Identity.Key))
		}
	}
	for _, t := range ring.Tokens {
		if t.CA != generation && t.Expires > time.Now().UnixMicro() {
			p.Revoked = append(p.Revoked, t.Name())
		}
	}
	p.Finished = true
	return p, a.commit(keyring.Edit{Finish: f})
}

// noteSaved records that the file of a key has the CA of a generation.
func (a *Authority) noteSaved(k keyring.Key, generation uint64) verdict {
	if ring := a.mon.Ring(); generation == ring.Newest() && ring.Pending(k.Identity.Key) {
		if err := a.mon.Commit(keyring.Edit{Renewed: k.Identity.Key}); err != nil {
			return refuse(busy, "%v", err)
		}
	}
	return verdict{Outcome: accepted}
}

// exchange converts the file tickets of a key once all ranks issue those of the next CA.
func (a *Authority) exchange(ring *keyring.Ring, k keyring.Key, req request) verdict {
	lags := func(p Peer) bool { return p.Kind == wire.KindMDS && p.CA != req.Exchange }
	switch {
	case ring.Next == nil || ring.Next.Generation != req.Exchange:
		return refuse(busy, "that replacement of the CA is not under way")
	case !a.settled() || slices.ContainsFunc(a.mon.Peers(), lags):
		return refuse(busy, "not every MDS has the new CA")
	}
	return verdict{Outcome: accepted, Tickets: convertTickets(req.Tickets, k.Identity.Key, ring.CAKey, ring.Next.Key)}
}
