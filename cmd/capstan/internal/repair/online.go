package repair

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// openForDamage is openStore for the damage commands. It fails if they would wait for a lost or outdated PG.
func openForDamage(ctx context.Context, e *connect.Env) (*objectStore, fsck.Params, error) {
	if id := clientKey(e); id != nil {
		return nil, fsck.Params{}, fmt.Errorf("permission denied: this takes a key with the role admin, and %q is a client key", id.Name)
	}
	s, p, err := openStore(ctx, e)
	if err != nil {
		return nil, p, err
	}
	if err := s.refuseIfStuck(ctx, noMember, undecided); err != nil {
		s.close()
		return nil, p, err
	}
	s.needsAllPGs = true
	return s, p, nil
}

func explainJournal(err error) error {
	if errors.Is(err, walk.ErrJournalDamaged) {
		return fmt.Errorf("%w; stop the metadata daemons unless its rank is marked damaged, and run `capstan fsck --repair`", err)
	}
	return err
}

// ListDamage is `capstan damage ls`.
func ListDamage(ctx context.Context, e *connect.Env, prog walk.Progress) ([]walk.Hurt, error) {
	s, p, err := openForDamage(ctx, e)
	if err != nil {
		return nil, err
	}
	defer s.close()
	if err := s.refuseIfClosed(); err != nil {
		return nil, err
	}
	list, err := walk.ListDamage(ctx, s, p, prog)
	return list, explainJournal(err)
}

// AcceptDamage is `capstan damage accept`. Without paths it accepts everything.
func AcceptDamage(ctx context.Context, e *connect.Env, paths []string, prog walk.Progress) (*walk.Accepted, error) {
	s, p, err := openForDamage(ctx, e)
	if err != nil {
		return nil, err
	}
	defer s.close()
	if err := s.refuseIfClosed(); err != nil {
		return nil, err
	}
	if err := s.awaitShardChecks(ctx); err != nil {
		return nil, err
	}
	done, err := walk.AcceptDamage(ctx, s, p, paths, prog)
	if err != nil {
		return done, explainJournal(err)
	}
	return done, acceptGuesses(ctx, e, done)
}

func closedPGs(m *clustermap.OSDMap) (pgs []string) {
	for _, l := range m.Losses {
		if l.Closed {
			pgs = append(pgs, l.PG.String())
		}
	}
	return pgs
}

func (s *objectStore) refuseIfClosed() error {
	if closed := closedPGs(s.mon.OSDMap()); len(closed) > 0 {
		return fmt.Errorf("the losses of pg %s are not known yet: run `capstan damage repair` first", strings.Join(closed, ", "))
	}
	return nil
}

// Repaired is what RepairDamage has done.
type Repaired struct {
	walk.OnlineReport
	Reopened []string `json:"reopened"` // PGs
	// Uncounted says why the statistics of the rebuilt directories may still be wrong.
	Uncounted string `json:"uncounted,omitempty"`
}

// RepairDamage is `capstan damage repair`. With onlyLosses it does just what the closed PGs need.
func RepairDamage(ctx context.Context, e *connect.Env, onlyLosses bool, prog walk.Progress) (*Repaired, error) {
	s, p, err := openForDamage(ctx, e)
	if err != nil {
		return nil, err
	}
	defer s.close()
	done, err := s.repairOnline(ctx, p, walk.OnlineOptions{OnlyLosses: onlyLosses, Progress: prog})
	if err != nil {
		return nil, explainJournal(err)
	}
	if err := s.recount(ctx, done.Directories); err != nil {
		done.Uncounted = err.Error()
	}
	return done, nil
}

// repairOnline ends by reopening the PGs that were closed when it began.
func (s *objectStore) repairOnline(ctx context.Context, p fsck.Params, opt walk.OnlineOptions) (*Repaired, error) {
	m := s.mon.OSDMap()
	opt.Losses, s.barrier = m.Losses, max(s.barrier, m.Epoch)
	opt.Preserve = s.preserve
	opt.Confirmed = len(m.AwaitingPGs()) == 0
	rep, err := walk.RepairOnline(ctx, s, p, opt)
	if err != nil {
		return nil, err
	}
	if rep.SnapshotTable {
		if err := s.restartRanks(ctx); err != nil {
			return nil, err
		}
	}
	done := &Repaired{OnlineReport: *rep, Reopened: append([]string{}, closedPGs(m)...)}
	if len(done.Reopened) > 0 {
		_, err = connect.MonCommand(ctx, s.mon, "pg", "reopen", fmt.Sprint(uint64(m.Epoch)))
	}
	return done, err
}

// restartRanks fences their holders, whose copies of the snapshot table would disagree with the new one.
func (s *objectStore) restartRanks(ctx context.Context) error {
	for rank, in := range s.mon.FSMap().Ranks {
		if !held(in.State) {
			continue
		}
		if err := s.restart(ctx, in.Daemon.Instance, "rebuilt the snapshot table"); err != nil {
			return fmt.Errorf("restart rank %d: %w", rank, err)
		}
	}
	return nil
}

// restart fences a metadata daemon, which then comes back as a standby.
func (s *objectStore) restart(ctx context.Context, daemon wire.Instance, why string) error {
	for rank, in := range s.mon.FSMap().Ranks {
		if in.Daemon.Instance == daemon {
			s.restarted = append(s.restarted, formerHolder{rank, daemon})
		}
	}
	_, err := connect.MonCommand(ctx, s.mon, "blocklist", "add", daemon.String(), why)
	return err
}

// formerHolder is a daemon that had a rank when it was restarted.
type formerHolder struct {
	rank   wire.Rank
	daemon wire.Instance
}

// awaitRestarts returns once those ranks have daemons again.
func (s *objectStore) awaitRestarts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recountTimeout)
	defer cancel()
	return poll(ctx, func() bool {
		return !slices.ContainsFunc(s.restarted, func(h formerHolder) bool {
			in := s.mon.FSMap().Ranks[h.rank]
			return in.Daemon.Instance == h.daemon || !held(in.State)
		})
	})
}

// markAfterRepair follows an offline repair. That may have replaced a journal for which closed PGs were
// waiting, and may have found files that no earlier marking has seen.
func (s *objectStore) markAfterRepair(ctx context.Context, p fsck.Params, rep *walk.Report, prog walk.Progress) error {
	if len(s.mon.OSDMap().Losses) == 0 {
		return nil
	}
	opt := walk.OnlineOptions{OnlyLosses: true, Progress: prog}
	for _, f := range rep.Findings {
		if ino, err := strconv.ParseUint(f.Subject, 0, 64); err == nil && (f.Code == fsck.DataOrphan || f.Code == fsck.DataBeyond) {
			opt.Recovered = append(opt.Recovered, wire.Ino(ino))
		}
	}
	if _, err := s.repairOnline(ctx, p, opt); err != nil {
		return fmt.Errorf("the repair is complete, but marking the lost data has failed: %w", err)
	}
	return nil
}

const (
	recountBatch   = 1000 // directories in one command
	recountTimeout = time.Minute
	recountPause   = 200 * time.Millisecond
)

// recount has the ranks repeat what has failed, and count the rebuilt directories. A rank that was
// waiting for a repair becomes active first.
func (s *objectStore) recount(ctx context.Context, dirs []wire.Ino) error {
	if err := s.awaitRestarts(ctx); err != nil && len(dirs) > 0 {
		return fmt.Errorf("a restarted rank has no daemon: %w", err)
	}
	if err := s.tellRanks(ctx, "repaired", nil); err != nil && len(dirs) > 0 {
		return err
	} else if len(dirs) == 0 {
		return nil // without an answer, they find out within seconds
	}
	if fs := s.mon.FSMap(); len(fs.Standbys) == 0 && !held(fs.Ranks[0].State) {
		return errors.New("no metadata daemon is running")
	}
	ctx, cancel := context.WithTimeout(ctx, recountTimeout+time.Duration(len(dirs))*time.Second)
	defer cancel()
	if err := poll(ctx, s.ranksActive); err != nil {
		return fmt.Errorf("not all ranks are active: %w", err)
	}
	return s.runOnRanks(ctx, "repaired", dirs)
}

// preserve has the ranks journal what they cache of damaged directories. Otherwise a rank could go on
// serving a file that the repair does not know, and has not marked. For the same reason it restarts
// the standbys and the recovering ranks, which may have entries that the journal no longer has.
func (s *objectStore) preserve(ctx context.Context, dirs []wire.Ino) error {
	fs := s.mon.FSMap()
	if !slices.ContainsFunc(slices.Collect(maps.Values(fs.Ranks)), func(r clustermap.RankInfo) bool { return held(r.State) }) {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, recountTimeout+time.Duration(len(dirs))*time.Second)
	defer cancel()
	if err := s.runOnRanks(limited, "damaged", dirs); err != nil {
		return fmt.Errorf("the ranks have not saved what they cache of the damaged directories; try again, or stop them: %w", err)
	}
	idle := slices.Collect(maps.Keys(fs.Standbys))
	for _, in := range fs.Ranks {
		if held(in.State) && in.State < clustermap.RankActive {
			idle = append(idle, in.Daemon.Instance)
		}
	}
	for _, daemon := range idle {
		if err := s.restart(ctx, daemon, "may cache damaged directories"); err != nil {
			return fmt.Errorf("restart a metadata daemon: %w", err)
		}
	}
	return nil
}

// runOnRanks sends a command about some directories to all ranks, and waits for its end.
func (s *objectStore) runOnRanks(ctx context.Context, command string, dirs []wire.Ino) error {
	for batch := range slices.Chunk(dirs, recountBatch) {
		if err := s.tellRanks(ctx, command, batch); err != nil {
			return err
		}
	}
	return poll(ctx, func() bool {
		answers, missing, err := adminc.SurveyRanks[mds.Damage](ctx, s.env.Admin(ctx, ""), adminc.AllRanks, "damage")
		busy := slices.ContainsFunc(answers, func(a adminc.RankAnswer[mds.Damage]) bool { return a.Value.Recounting > 0 || a.Value.Preserving })
		return err == nil && len(missing) == 0 && !busy
	})
}

func (s *objectStore) ranksActive() bool {
	fs := s.mon.FSMap()
	for rank, in := range fs.Ranks {
		if fs.Wanted(rank) && in.State != clustermap.RankActive {
			return false
		}
	}
	return true
}

func (s *objectStore) tellRanks(ctx context.Context, command string, dirs []wire.Ino) error {
	var numbers []string
	for _, ino := range dirs {
		numbers = append(numbers, ino.String())
	}
	c := s.env.Admin(ctx, "")
	holders, missing, err := c.Holders(ctx, adminc.AllRanks)
	for _, h := range holders {
		_, failure := c.Call(ctx, h.Daemon, command, strings.Join(numbers, " "))
		missing = append(missing, failure)
	}
	return errors.Join(err, errors.Join(missing...))
}

func poll(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(recountPause):
		}
	}
	return nil
}

// Text describes it in a few lines.
func (r *Repaired) Text() string {
	var b strings.Builder
	line := func(happened bool, format string, args ...any) {
		if happened {
			printable.Writef(&b, format+"\n", args...)
		}
	}
	line(len(r.Directories) > 0, "rebuilt %d directories; entries that had lost their records belong to root now", len(r.Directories))
	line(r.IndexEntries > 0, "wrote %d entries of the index again", r.IndexEntries)
	line(r.Holds > 0, "stored %d holds of clones again", r.Holds)
	line(r.SnapshotTable, "rebuilt the table of snapshots and restarted the ranks; clones keep their data, other snapshots and schedules may be gone")
	line(r.MarkedObjects > 0, "marked %d objects as lost or outdated; reads of the lost ones fail with EIO", r.MarkedObjects)
	line(r.CutObjects > 0, "cut %d objects of an older copy to the sizes of their files", r.CutObjects)
	line(len(r.Reopened) > 0, "reopened pg %s", strings.Join(r.Reopened, ", "))
	line(b.Len() > 0, "`capstan damage ls` lists the files")
	line(b.Len() == 0 && len(r.Left) == 0, "no metadata needs a repair, and no PG is closed")
	line(r.Uncounted != "", "the ranks have not counted those directories again (%s); `capstan fsck --repair` does that", r.Uncounted)
	for _, left := range r.Left {
		line(true, "left for `capstan fsck --repair`: %s", left)
	}
	return b.String()
}
