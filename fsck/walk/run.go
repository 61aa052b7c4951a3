package walk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Report is what a check or a repair came to.
type Report struct {
	Findings []fsck.Finding `json:"findings"`
	Sum      fsck.Sum       `json:"looked_at"`
	Live     bool           `json:"online"`
	Readings int            `json:"readings"`
	Changes  int            `json:"changes"`  // of objects, by a repair
	UndoLog  string         `json:"undo_log"` // "": nothing was changed

	Salvaged []wire.Rank `json:"salvaged,omitempty"` // ranks whose journals a repair has replaced

	Restarts  int      `json:"restarts"`            // of readings that lost track of a journal
	TempBytes int64    `json:"temp_bytes"`          // the most in temporary files at once, during the check
	Path      string   `json:"path,omitempty"`      // of the subtree, if only that was checked
	Unchecked []string `json:"unchecked,omitempty"` // what was left out then
	Snapshots int      `json:"snapshots"`           // including deleted ones that still take space

	Reused    int `json:"reused,omitempty"`    // objects that an interrupted run had read
	Rechecked int `json:"rechecked,omitempty"` // findings that were confirmed or dropped without another reading
}

// Exit statuses, those of fsck(8).
const (
	ExitClean    = 0
	ExitRepaired = 1
	ExitLeft     = 4
	ExitFailed   = 8
)

func (r *Report) has(code fsck.Code) bool {
	return slices.ContainsFunc(r.Findings, func(f fsck.Finding) bool { return f.Code == code && !f.Repaired })
}

// Exit is the program's status.
func (r *Report) Exit() int {
	code := ExitClean
	for i := range r.Findings {
		if !r.Findings[i].Repaired {
			return ExitLeft
		}
		code = ExitRepaired
	}
	return code
}

const (
	liveReadings = 3           // a finding that no recheck settles counts when as many readings in a row have it
	livePause    = time.Second // between them: clients send sizes within a second
	restarts     = 10          // of one reading that a rank's change or haste spoiled
)

// Check reads everything and judges; it writes nothing. With p.Live it reads again what it would
// complain of.
func Check(ctx context.Context, o Objects, p fsck.Params, prog Progress) (*Report, error) {
	return CheckSubtree(ctx, o, p, "/", prog)
}

// CheckSubtree is Check for one directory and all below it. The path begins at the file system's root.
func CheckSubtree(ctx context.Context, o Objects, p fsck.Params, dir string, prog Progress) (*Report, error) {
	l, err := withSnapshots(ctx, o, p)
	if err != nil {
		return nil, err
	}
	if r, ok := o.(resumable); ok {
		l.state = r.CheckState()
	}
	rep, err := checkLive(ctx, l, p, dir, liveReadings, prog)
	if !p.Live && errors.Is(err, ErrMoved) { // the check began in the middle of a failover
		p.Live = true
		if rep, err = CheckSubtree(ctx, o, p, dir, prog); err == nil {
			rep.Restarts++
		}
		return rep, err
	}
	if err != nil || rep.Path != "" {
		return rep, err
	}
	found, _, err := l.checkSnapshots(ctx, prog, rep)
	if err != nil {
		return nil, fmt.Errorf("fsck: %w", err)
	}
	rep.Findings, rep.Snapshots = append(rep.Findings, found...), len(l.table.Rows())
	return rep, nil
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// judge is one reading. A journal that cannot be read is a finding. It adds its restarts to count.
func judge(ctx context.Context, from source, count *int) (m *fsck.Model, found []fsck.Finding, sum fsck.Sum, err error) {
	from.unreadable = map[string]error{}
	from.conclude = func(ctx context.Context, r *reading, m *fsck.Model) error {
		found = nil
		for _, name := range slices.Sorted(maps.Keys(from.unreadable)) {
			found = append(found, fsck.OfObject(fsck.ObjectUnreadable, name, from.unreadable[name].Error()))
		}
		found = append(found, fsck.Detach(m.Check())...)
		if from.review == nil {
			return nil
		}
		return from.review(ctx, r, m, found)
	}
	m, _, err = readSteadily(ctx, from, count)
	var dam *damage
	switch {
	case errors.As(err, &dam):
		obj := wire.ObjectID{Pool: from.p.MetaPool, Name: journal.HeadName(mds.JournalPrefix(dam.rank))}
		return nil, []fsck.Finding{fsck.Damage(obj.String(), dam.Error())}, sum, nil
	case err != nil:
		return nil, nil, sum, fmt.Errorf("fsck: %w", err)
	}
	return m, found, m.Sum(), nil
}

// RepairOptions of a repair.
type RepairOptions struct {
	Cluster  string
	UndoPath string
	Allowed  func() error // asked before every change: is the rank still down?
	Progress Progress
	Crash    func(change int) bool // of tests: stop before that change

	// Losses are those of the OSDMap. Directories of the closed ones get their names from the index.
	Losses []clustermap.Loss
}

// ErrStopped is a repair that RepairOptions.Crash ended.
var ErrStopped = errors.New("stopped before a change")

// Repair mends what can be, of ranks that are down: their journals are brought into the objects, the
// old bytes of each change are made durable in the undo log, then the change is made. With p.Down, the
// other ranks may run; it then leaves the snapshots alone, and may end with ErrRanksRun.
func Repair(ctx context.Context, o Objects, p fsck.Params, opt RepairOptions) (*Report, error) {
	l, err := withSnapshots(ctx, o, p)
	if err != nil {
		return nil, err
	}
	l.losses = opt.Losses
	rep, err := repairLive(ctx, l, p, opt)
	if err != nil || len(p.Down) > 0 {
		return rep, err
	}
	found, gaps, err := l.checkSnapshots(ctx, opt.Progress, rep)
	if err == nil && len(found) > 0 {
		err = opt.Allowed()
	}
	if err == nil {
		err = l.repairSnapshots(ctx, found, gaps)
	}
	rep.Findings, rep.Snapshots = append(rep.Findings, found...), len(l.table.Rows())
	return rep, err
}

func repairLive(ctx context.Context, o *live, p fsck.Params, opt RepairOptions) (*Report, error) {
	rep, err := checkLive(ctx, o, p, "/", 1, opt.Progress)
	if err != nil {
		return nil, err
	}
	saved := &Report{}
	salvages := len(rep.Findings) > 0 && rep.Findings[0].Code == fsck.JournalDamaged
	if salvages {
		if err := salvage(ctx, o, p, opt, saved); err != nil {
			return nil, fmt.Errorf("fsck: %w", err)
		}
	}
	rebuilds := !p.Live && o.losses.closed().inPool(p.MetaPool)
	if rebuilds {
		if err := o.rebuildOffline(ctx, opt, saved); err != nil {
			return nil, fmt.Errorf("fsck: %w", err)
		}
	}
	if salvages || rebuilds {
		if rep, err = checkLive(ctx, o, p, "/", 1, opt.Progress); err != nil {
			return nil, err
		}
	}
	if rep.has(fsck.ObjectUnreadable) { // all that it names would pass for orphans
		rep.Findings = slices.Insert(rep.Findings, 0, saved.Findings...)
		return rep, nil
	}
	if rep.Salvaged, err = markedLost(ctx, o, p); err != nil { // also by a repair that was interrupted
		return nil, fmt.Errorf("fsck: %w", err)
	}
	p.JournalLost = p.JournalLost || len(rep.Salvaged) > 0
	unmark := unmarkLost(p.MetaPool, rep.Salvaged)
	if len(rep.Findings) > 0 {
		rep, err = mend(ctx, o, p, opt, rep, unmark)
	} else {
		for i := 0; i < len(unmark) && err == nil; i++ {
			err = apply(ctx, o, &unmark[i])
		}
	}
	if err != nil {
		return nil, err
	}
	rep.Findings = slices.Insert(rep.Findings, 0, saved.Findings...)
	return rep, nil
}

// plan reads a model and repairs it. It reads again while the repair needs names that were folded.
func plan(ctx context.Context, o Objects, p fsck.Params, prog Progress, free wire.Ino) ([]fsck.Finding, *fsck.Model, []life, error) {
	p.Unfolded = map[wire.Ino]bool{}
	for {
		m, lives, err := readSteadily(ctx, source{o: o, p: p, prog: prog}, new(int))
		if err != nil {
			return nil, nil, nil, fmt.Errorf("fsck: %w", err)
		}
		found := fsck.Detach(m.Repair(free))
		needed := m.Unfold()
		if len(needed) == 0 {
			return found, m, lives, nil
		}
		for _, ino := range needed {
			p.Unfolded[ino] = true
		}
	}
}

// mend repairs the findings of a check that could read all journals. Its changes end with last.
func mend(ctx context.Context, o *live, p fsck.Params, opt RepairOptions, rep *Report, last []fsck.Change) (*Report, error) {
	m, _, _, err := judge(ctx, source{o: o, p: p, prog: opt.Progress}, &rep.Restarts)
	if err != nil {
		return nil, err
	}
	if m == nil {
		return nil, errors.New("fsck: a journal has become unreadable during the repair: run it again")
	}
	_, free := m.Floor(downRanks(p)[0].Rank)
	for _, r := range downRanks(p) {
		if err := opt.Allowed(); err != nil {
			return nil, err
		}
		floor, _ := m.Floor(r.Rank)
		if err := flush(ctx, o, p, r, floor); err != nil {
			return nil, fmt.Errorf("fsck: bring the journal of rank %d into the objects: %w", r.Rank, err)
		}
	}
	if p.Confirmed, err = confirm(ctx, o, p, opt.Progress); err != nil {
		return nil, err
	}
	found, m, lives, err := plan(ctx, o, p, opt.Progress, free)
	if err != nil {
		return nil, err
	}
	if err := refuseIfAffected(m.Affected()...); err != nil {
		return nil, fmt.Errorf("fsck: %w", err)
	}
	if err := o.markGuesses(ctx, m); err != nil {
		return nil, fmt.Errorf("fsck: %w", err)
	}
	if !p.Live { // or else the first check may have seen work in progress
		found = merge(rep.Findings, found)
	}
	if err := amendAll(ctx, o, p, opt, m, lives); err != nil { // first: the undo log names the incarnations
		return nil, fmt.Errorf("fsck: %w", err)
	}
	if err := write(ctx, o, p, opt, lives, append(m.Changes(), last...), rep); err != nil {
		return nil, err
	}
	check, err := checkLive(ctx, o, p, "/", liveReadings, opt.Progress)
	if err != nil {
		return nil, err
	}
	left := check.Findings
	after := map[string]bool{}
	for i := range left {
		after[left[i].Key()] = true
	}
	for i := range found {
		found[i].Repaired = !after[found[i].Key()]
	}
	rep.Findings, rep.Sum, rep.Restarts = merge(found, left), check.Sum, rep.Restarts+check.Restarts
	return rep, nil
}

// merge is a and what only b has.
func merge(a, b []fsck.Finding) []fsck.Finding {
	had := map[string]bool{}
	for i := range a {
		had[a[i].Key()] = true
	}
	for _, f := range b {
		if !had[f.Key()] {
			a = append(a, f)
		}
	}
	return a
}

func write(ctx context.Context, o Objects, p fsck.Params, opt RepairOptions, lives []life, changes []fsck.Change, rep *Report) (err error) {
	if len(changes) == 0 {
		return nil
	}
	u, err := makeUndo(opt.UndoPath, undoHead{Format: undoFormat, Cluster: opt.Cluster, life: lives[0], Others: lives[1:], Made: time.Now().UTC()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, u.close()) }()
	rep.UndoLog = opt.UndoPath
	for i := range changes {
		c := &changes[i]
		if err := opt.Allowed(); err != nil {
			return err
		}
		if err := still(ctx, o, p, lives); err != nil {
			return err
		}
		l, err := before(ctx, o, c)
		if err != nil {
			return err
		}
		if err := u.line(l); err != nil {
			return err
		}
		if opt.Crash != nil && opt.Crash(i) {
			return ErrStopped
		}
		if err := apply(ctx, o, c); err != nil {
			return err
		}
		rep.Changes++
		if opt.Progress != nil {
			opt.Progress("repairing", i+1, len(changes))
		}
	}
	return nil
}
