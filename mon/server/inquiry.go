package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// An Inquiry is a server's question whether its monitor was really removed. The MonMap of a second quorum
// also lacks a monitor that was added after the image.
type Inquiry struct {
	Net  msgr.Network
	Self msgr.Peer
	Log  zerolog.Logger

	Name string               // of the server's monitor
	Dir  string               // its store, which may be in use
	Mons []clustermap.MonInfo // of the map that lacks it
}

// ConfirmRemoval fails unless one of q.Mons leads a quorum that has had the monitor, and has it no longer.
// A store or a leader without a lineage cannot be compared, so the map is then believed.
func ConfirmRemoval(ctx context.Context, q Inquiry) error {
	own, err := readLineage(filepath.Join(q.Dir, raftstore.LineageFile))
	if err != nil {
		q.Log.Warn().Err(err).Msg("cannot compare the histories of two monitors")
	}
	if len(own.Milestones) == 0 {
		return nil
	}
	doubts := []error{fmt.Errorf("no leader confirms that mon.%s was removed", q.Name)}
	for _, in := range q.Mons {
		err := q.confirmAt(ctx, in.Addr, own)
		if err == nil {
			return nil
		}
		doubts = append(doubts, fmt.Errorf("mon.%s: %w", in.Name, err))
	}
	return errors.Join(doubts...)
}

func (q Inquiry) confirmAt(ctx context.Context, addr string, own lineage) error {
	reply, err := askAs(ctx, q.Net, q.Self, addr, &wire.MonHello{Name: q.Name})
	if err != nil {
		return err
	}
	s, ok := reply.(*wire.MonStanding)
	switch {
	case !ok:
		return fmt.Errorf("it answers %v", reply.WireType())
	case s.Member == "":
		return errors.New("it is starting")
	case slices.ContainsFunc(s.Members, func(m string) bool { return nameOf(m) == q.Name }):
		return errors.New("its quorum has that monitor")
	case s.Voters == nil: // a release before 0.7.0
		return nil
	case !s.Leads:
		return errors.New("it does not lead")
	}
	theirs, err := lineageIn(s)
	if err == nil && !theirs.mayHaveRemoved(own) {
		return errors.New("it lacks a part of that monitor's history, and may have returned from an old image")
	}
	return err
}
