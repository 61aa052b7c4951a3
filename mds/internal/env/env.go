// Package env is what all components of a rank know of their surroundings: the time of the current
// step, the rank's state, the FSMap, the timer queue, the counters and the log.
package env

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Level is the severity of a log line.
type Level uint8

// Levels.
const (
	Debug Level = iota
	Info
	Warn
	Error
)

// Counts are the totals of a rank since its start.
type Counts struct {
	Requests, Entries, Fetches, NameReads, Flushes, Trimmed, Purged, Strays, Crowded uint64
	Parked, Grants, Revokes, AskedAgain, Evictions, Redirects, Pacts                 uint64
	Splits, Joins, MovedNames                                                        uint64 // of fragments
}

// Env is shared by pointer. The zero value is a rank 0 without peers that logs nothing.
type Env struct {
	Rank      wire.Rank
	Epoch     wire.Epoch // of the FSMap that assigned the rank
	InoRanges []uint64
	Log       func(level Level, format string, args ...any)
	Exit      func(error)

	Now                         int64 // monotonic nanoseconds
	Wall                        wire.Time
	WallAgreed                  bool // with a majority of the monitors
	State                       clustermap.RankState
	FSMap                       *clustermap.FSMap  // nil until the first one arrives
	OSDMap                      *clustermap.OSDMap // likewise
	awaitedInMeta, awaitedInAny lowestOSD          // see AwaitedOSD
	Timers                      timer.Queue
	Counts                      Counts
	Damage                      damage.Ledger

	MutedAt int64 // when the shell last held output back (LS)

	lagNs    int64
	ids      uint64
	work     int
	jobs     []Job
	nextStep timer.Timer
	mapWaits []*mapWait
}

// Active reports whether the rank has recovered and is not stopping.
func (e *Env) Active() bool { return e.State == clustermap.RankActive }

// NewID numbers a message or an attempt, above those of all earlier holders of the rank.
func (e *Env) NewID() uint64 {
	e.ids++
	return e.LastID()
}

// LastID returns the latest such number.
func (e *Env) LastID() uint64 { return uint64(e.Epoch)<<32 | e.ids }

// StepSoon asks for another step, for background work whose turn in this one may have passed.
func (e *Env) StepSoon() { e.Timers.Set(&e.nextStep, e.Now+1e6) }

// TickBy moves a timer forward to the deadline, but not into the next millisecond, so that close
// deadlines share a tick.
func (e *Env) TickBy(t *timer.Timer, deadline int64) { e.Timers.Advance(t, max(deadline, e.Now+1e6)) }

func (e *Env) logf(level Level, format string, args ...any) {
	if e.Log != nil {
		e.Log(level, format, args...)
	}
}

func (e *Env) Debugf(format string, args ...any) { e.logf(Debug, format, args...) }
func (e *Env) Infof(format string, args ...any)  { e.logf(Info, format, args...) }
func (e *Env) Warnf(format string, args ...any)  { e.logf(Warn, format, args...) }
func (e *Env) Errorf(format string, args ...any) { e.logf(Error, format, args...) }

// Damaged records a failed object operation, and has it repeated. See damage.Ledger.Note.
func (e *Env) Damaged(key damage.Key, err error, retry func()) {
	if e.Damage.Note(damage.Record{Key: key, Err: err}, retry) {
		e.Errorf("%v", err)
	}
}

// Fail stops the rank. That is only for a journal or a rank table that it cannot read or apply.
func (e *Env) Fail(err error) {
	e.Errorf("%v", err)
	e.Exit(err)
}

// Blocklisted reports whether the OSDMap fences an instance.
func (e *Env) Blocklisted(i wire.Instance) bool { return e.OSDMap != nil && e.OSDMap.IsBlocklisted(i) }
