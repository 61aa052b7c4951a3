package loss

import (
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxRecords limits a ledger. Each record takes about 1 KiB.
	maxRecords = 1 << 16
	// maxMerged limits the sessions whose merged losses are kept apart. Further ones join the last.
	maxMerged = 1024
)

var errMerged = errors.New("the mount has lost too many changes to list them all; its log has the files")

// hasEffect reports whether a record does more than stand in the list.
func (r *record) hasEffect() bool {
	return r.Stops || r.Unreported != [3]wire.Ino{} || r.FailsSyncs && !r.toldToUser()
}

// compact makes room in a full ledger. It drops the oldest records that have no effect any more. If those are
// too few, it merges the older half of the others by user and session.
func (l *Ledger) compact() {
	const wanted = maxRecords / 4
	dropped := 0
	l.drop(func(r *record) bool {
		if dropped == wanted || r.hasEffect() {
			return false
		}
		dropped++
		return true
	})
	if dropped < wanted {
		l.merge(l.records[:len(l.records)/2])
	}
	l.reindex()
}

// merge widens the first record of each session before it drops the others, so a crash in between ends no effect.
func (l *Ledger) merge(older []*record) {
	heirs := map[author.Author]*record{}
	absorbed := map[*record]bool{}
	var last *record
	now := l.Wall()
	for _, r := range older {
		session := author.Author{UID: r.By.UID, Session: r.By.Session}
		heir := heirs[session]
		switch {
		case heir == nil && len(heirs) < maxMerged:
			r.widen(now)
			heirs[session] = r
			last = r
			continue
		case heir == nil:
			heir = last
		}
		heir.absorb(r)
		absorbed[r] = true
	}
	l.drop(func(r *record) bool { return absorbed[r] })
}

// widen makes a record stand for losses of any file that exists by now.
func (r *record) widen(now wire.Time) {
	r.Before = now
	r.Merged = true
	r.FailsSyncs = true
	r.ToldUser = false
	r.ToldAdmin = false
	r.OpenFile = 0
	r.Spared = 0
	r.SparedAlone = false
	r.By.Thread = 0
	r.Ino = 0
	r.path = "/"
	r.cause = errMerged
	mountstate.SetText(r.What[:], Many)
	mountstate.SetText(r.Path[:], r.path)
	mountstate.SetText(r.Cause[:], r.cause.Error())
}

func (r *record) absorb(other *record) {
	r.By = mountstate.Program(author.Either(r.author(), other.author()))
	r.Bytes += other.Bytes
	r.Stops = r.Stops || other.Stops
	r.SessionEnded = r.SessionEnded && other.SessionEnded
}

func (l *Ledger) drop(match func(*record) bool) {
	var counted uint64
	l.records = slices.DeleteFunc(l.records, func(r *record) bool {
		if !match(r) {
			return false
		}
		if r.what() != "" && r.Number != counted {
			l.omitted++
			counted = r.Number
		}
		if l.mirror != nil {
			l.mirror.Remove(r.Loss)
		}
		return true
	})
}
