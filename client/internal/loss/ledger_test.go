package loss

import (
	"errors"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

var (
	older, lossTime = wire.Time{Sec: 1}, wire.Time{Sec: 2}
	admin           = Asker{Admin: true}
)

func newLedger() *Ledger {
	return &Ledger{Log: zerolog.Nop(), Wall: func() wire.Time { return lossTime }}
}

func user(uid uint32) Asker { return Asker{Author: author.Author{UID: uid}} }

// loseData records a loss as a crash does.
func loseData(l *Ledger, ino wire.Ino, by author.Author) {
	n := l.Add(Entry{What: Data, Ino: ino, Path: "/f", Cause: ErrLost, By: []author.Author{by}, FailsFsync: [3]wire.Ino{ino}, FailsSyncs: true})
	l.Stop(n, 0, &author.Processes{}, nil)
}

// startSession returns a process of user 1 in a session of its own, and the function that ends it.
func startSession(t *testing.T) (_ author.Author, end func()) {
	t.Helper()
	return startSessionOf(t, "cat")
}

func startSessionOf(t *testing.T, program string) (_ author.Author, end func()) {
	t.Helper()
	cmd := exec.Command(program)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, err := cmd.StdinPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	return author.Author{UID: 1, Thread: uint32(cmd.Process.Pid)}.WithSession(), func() {
		var killed *exec.ExitError
		if err := errors.Join(input.Close(), cmd.Wait()); err != nil && !errors.As(err, &killed) {
			t.Fatal(err)
		}
	}
}

func expectSync(t *testing.T, what string, err error, fails bool) {
	t.Helper()
	if (errors.Is(err, ErrUnaccepted) && errors.Is(err, ErrLost)) != fails {
		t.Errorf("%s: %v; want a failure: %v", what, err, fails)
	}
}

func TestSyncFailsUntilTheUserIsToldAndTheSessionHasEnded(t *testing.T) {
	loser, end := startSession(t)
	l := newLedger()
	loseData(l, 7, loser)
	expectSync(t, "another user", l.Vouch(user(2), true), false)
	expectSync(t, "sudo in that session", l.Vouch(Asker{Author: author.Author{UID: 2, Session: loser.Session}}, false), true)
	expectSync(t, "a user of a volume", l.Vouch(user(author.AnyUser), false), true)
	expectSync(t, "root", l.Vouch(admin, true), true)
	expectSync(t, "root, while the session lives", l.Vouch(admin, true), true)
	if !l.Protects(older, loser) || l.Protects(lossTime, loser) {
		t.Error("the author must be kept from older files, and only from those")
	}
	end()
	expectSync(t, "root, after the session", l.Vouch(admin, true), false)
	expectSync(t, "the user, who does not look at the result", l.Vouch(user(1), false), true)
	expectSync(t, "the user, who has not been told", l.Vouch(user(1), true), true)
	expectSync(t, "the user again", l.Vouch(user(1), true), false)
	if l.AnyStop() || l.Pending() != 0 || l.Unreported(7, older) == nil {
		t.Errorf("stop %v, pending %d, fsync %v; want only the fsync to fail", l.AnyStop(), l.Pending(), l.Unreported(7, older))
	}
}

func TestAnFsyncOfAnotherSessionDoesNotReplaceTheErrorOfASync(t *testing.T) {
	loser, end := startSession(t)
	l := newLedger()
	loseData(l, 7, loser)
	end()
	l.Sweep()
	l.Fsynced(7, author.Author{UID: loser.UID, Session: loser.Session + 1})
	expectSync(t, "the user's first sync", l.Vouch(user(1), true), true)
}

func TestTheLossOfAnEndedSessionFailsOneSyncOfAnotherUser(t *testing.T) {
	loser, end := startSession(t)
	script, endScript := startSession(t)
	defer endScript()
	script.UID = 2
	l := newLedger()
	loseData(l, 7, loser)
	end()
	expectSync(t, "the script that has run sudo", l.Vouch(Asker{Author: script}, true), true)
	expectSync(t, "that script again", l.Vouch(Asker{Author: script}, true), false)
}

func TestAnFsyncFailsOnceForTheOlderFileUnderALostName(t *testing.T) {
	const dir, otherDir = 2, 3
	l, me := newLedger(), author.Author{UID: 1}
	l.Add(Entry{What: wire.OpCreate.String(), Path: "/d/f", Cause: ErrLost, By: []author.Author{me}, FailsFsync: [3]wire.Ino{dir, 0, 9}})
	l.Add(Entry{What: wire.OpRename.String(), Path: "/d/g", Cause: ErrLost, By: []author.Author{me}, FailsFsync: [3]wire.Ino{dir, otherDir}})
	for i, c := range []struct {
		file  Namesake
		fails bool
	}{
		{Namesake{Ino: 7, Dir: dir, Name: "neighbour"}, false},
		{Namesake{Ino: 10, Dir: dir, Name: "f", Born: wire.Time{Sec: 1 << 33}}, false},
		{Namesake{Ino: 8, Dir: dir, Name: "f"}, true},
		{Namesake{Ino: 8, Dir: dir, Name: "f"}, false},
		{Namesake{Ino: 11, Dir: otherDir, Name: "any"}, true},
	} {
		if err := l.Displaced(c.file, me); (err != nil) != c.fails {
			t.Errorf("fsync %d, of %+v: %v", i, c.file, err)
		}
	}
}

func TestEachOlderFileFailsOneFsyncInTheSessionThatHasLostAName(t *testing.T) {
	const files = 100
	loser, end := startSession(t)
	l := newLedger()
	l.Add(Entry{What: wire.OpMkdir.String(), Path: "/out", Cause: ErrLost, By: []author.Author{loser}, FailsSyncs: true})
	failures := func(from wire.Ino, caller author.Author, readOnly bool) (n int) {
		for ino := range wire.Ino(files) {
			if l.Displaced(Namesake{Ino: from + ino, Dir: 5, Name: "f", ReadOnly: readOnly}, caller) != nil {
				n++
			}
		}
		return n
	}
	got := []int{failures(100, author.Author{UID: 1}, true), failures(100, loser, false), failures(100, loser, true), failures(100, loser, true)}
	end()
	l.Sweep()
	if got = append(got, failures(200, loser, true)); !slices.Equal(got, []int{0, 0, files, 0, 0}) {
		t.Errorf("another session, a writer, the first round, the second, and a session with that number again: %v", got)
	}
}

func TestNewerFilesFailOneFsyncInTheSessionThatHasLostAName(t *testing.T) {
	loser, end := startSession(t)
	defer end()
	l := newLedger()
	l.Add(Entry{What: wire.OpCreate.String(), Path: "/out/f", Cause: ErrLost, By: []author.Author{loser}, FailsSyncs: true})
	var got []bool
	for _, f := range []Namesake{{Ino: 6}, {Ino: 7, IsDir: true, ReadOnly: true}, {Ino: 5, IsDir: true, ReadOnly: true},
		{Ino: 8, ReadOnly: true}, {Ino: 9, ReadOnly: true}} {
		f.Born = wire.Time{Sec: 1 << 33}
		got = append(got, l.Displaced(f, loser) != nil)
	}
	if !slices.Equal(got, []bool{false, true, false, true, false}) {
		t.Errorf("a writer, two directories and two files: %v", got)
	}
}

func TestAFileThatIsWrittenAnewForgetsItsLostRename(t *testing.T) {
	l := newLedger()
	l.Add(Entry{What: wire.OpRename.String(), Cause: ErrLost, FailsFsync: [3]wire.Ino{1, 1, 2}})
	l.Add(Entry{What: wire.OpSetattr.String(), Cause: ErrLost, FailsFsync: [3]wire.Ino{3}})
	l.Emptied(2)
	l.Emptied(3)
	if dir, file, chmod := l.Unreported(1, older), l.Unreported(2, older), l.Unreported(3, older); dir == nil || file != nil || chmod == nil {
		t.Errorf("the directory has %v, the file %v, and a file with a lost chmod %v", dir, file, chmod)
	}
	l.RenameFailed(3)
	if err := l.Unreported(3, older); err != nil {
		t.Errorf("the lost chmod fails a second rename: %v", err)
	}
}

func TestASessionOfZombiesHasEnded(t *testing.T) {
	loser, reap := startSession(t)
	defer reap()
	l := newLedger()
	loseData(l, 7, loser)
	if err := syscall.Kill(int(loser.Thread), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testkit.Await(t, "the end of the stop", func() bool {
		l.Sweep()
		return !l.AnyStop()
	})
}

func TestAShellThatHasLostItsLockIsStopped(t *testing.T) {
	for program, stopped := range map[string]bool{"cat": false, "sh": true} {
		holder, end := startSessionOf(t, program)
		l := newLedger()
		n := l.Add(Entry{What: Data, Ino: 7, Cause: ErrLost, By: []author.Author{holder}, FailsSyncs: true})
		l.Stop(n, 0, &author.Processes{}, func(author.Author) (author.Author, bool) { return holder, true })
		if got := l.Protects(wire.Time{}, holder); got != stopped {
			t.Errorf("%s is stopped: %v", program, got)
		}
		end()
	}
}

func TestAcceptanceEndsEveryEffectButTheListing(t *testing.T) {
	loser, end := startSession(t)
	defer end()
	l := newLedger()
	loseData(l, 7, loser)
	l.Fsynced(7, loser)
	expectSync(t, "after an fsync", l.Vouch(user(1), true), true)
	loseData(l, 8, loser)
	if others, own := l.AcceptAll(user(2)), l.AcceptAll(user(1)); others != 0 || own != 2 {
		t.Errorf("another user accepts %d losses, and their user %d", others, own)
	}
	expectSync(t, "after the acceptance", l.Vouch(admin, true), false)
	if report := l.Report(admin, nil); l.AnyStop() || l.AnyUnreported() || len(report.Losses) != 2 {
		t.Errorf("stop %v, fsync %v, report %+v", l.AnyStop(), l.AnyUnreported(), report)
	}
}

func TestEachInodeOfALossFailsOneFsync(t *testing.T) {
	l := newLedger()
	l.Add(Entry{What: "rename", Cause: syscall.ENOSPC, FailsFsync: [3]wire.Ino{1, 1, 2}})
	l.Fsynced(1, author.Author{})
	if from, file := l.Unreported(1, older), l.Unreported(2, older); from != nil || !errors.Is(file, syscall.ENOSPC) {
		t.Errorf("after the directory's fsync, its next returns %v and the file's %v", from, file)
	}
	loseData(l, 3, author.Author{})
	l.Emptied(3)
	if err := l.Unreported(3, older); err != nil {
		t.Errorf("a file that was emptied still lacks data: %v", err)
	}
}

func TestASuccessorHasTheLedgerAndTheStopsOfRelease060(t *testing.T) {
	state, err := mountstate.New()
	if err != nil {
		t.Fatal(err)
	}
	first, loser, stopped := newLedger(), author.Author{UID: 1, Session: 5}, author.Author{UID: 2, Session: 6}
	first.MirrorIn(state)
	loseData(first, 7, loser)
	first.From(0)
	first.Add(Entry{What: Data, Path: "/" + strings.Repeat("x", 4000), Cause: syscall.EDQUOT, FailsFsync: [3]wire.Ino{8}})
	state.Stops.Add(mountstate.Stop{UID: stopped.UID, Session: stopped.Session, At: lossTime})

	next := newLedger()
	next.MirrorIn(state)
	expectSync(t, "the successor's sync", next.Vouch(user(1), true), true)
	if !errors.Is(next.Unreported(7, older), ErrLost) || !errors.Is(next.Unreported(8, older), syscall.EDQUOT) {
		t.Errorf("the fsyncs return %v and %v", next.Unreported(7, older), next.Unreported(8, older))
	}
	if !next.Protects(older, loser) || !next.Protects(older, stopped) || len(state.Stops.All()) > 0 {
		t.Error("a stop is missing, or would be taken over twice")
	}
	if events, _ := next.From(0); len(events) != 1 || !strings.HasSuffix(events[0].Path, "x...") {
		t.Errorf("the successor announces %+v, want only the second loss", events)
	}
}

func TestAFullLedgerForgetsNoEffect(t *testing.T) {
	l := newLedger()
	const total = 2 * maxRecords
	authorOf := func(i wire.Ino) author.Author { return author.Author{UID: 1, Session: uint32(1 + i%(2*maxMerged))} }
	for ino := wire.Ino(1); ino <= total; ino++ {
		loseData(l, ino, authorOf(ino))
	}
	report := l.Report(admin, nil)
	if len(l.records) > maxRecords || uint64(len(report.Losses))+report.Omitted != total {
		t.Errorf("%d records, %d listed and %d omitted", len(l.records), len(report.Losses), report.Omitted)
	}
	l.Fsynced(1, authorOf(1))
	for _, ino := range []wire.Ino{2, maxMerged + 7, total} {
		if l.Unreported(ino, older) == nil || !l.Protects(older, authorOf(ino)) {
			t.Errorf("the loss of inode %d has no effect any more", ino)
		}
	}
	if l.Unreported(total+1, lossTime) != nil || l.Protects(older, author.Author{UID: 2, Session: 1}) {
		t.Error("a newer file or another user suffers")
	}
	l.AcceptAll(user(1))
	for ino := wire.Ino(1); ino <= maxRecords/2; ino++ {
		l.Add(Entry{What: Locks, Ino: ino, Cause: ErrLost})
	}
	if l.AnyStop() || l.AnyUnreported() || l.Pending() != 0 {
		t.Error("the accepted losses have come back")
	}
}

func TestOnAVolumeEachUserIsTold(t *testing.T) {
	loser, end := startSession(t)
	loser.UID = author.AnyUser
	l := newLedger()
	loseData(l, 7, loser)
	end()
	for _, uid := range []uint32{2, 1} {
		asker := Asker{Author: author.Author{UID: author.AnyUser}, User: uid}
		expectSync(t, "a user's first sync", l.Vouch(asker, true), true)
		expectSync(t, "the second", l.Vouch(asker, true), false)
	}
}

func TestOnAVolumeNobodyAcceptsAnotherUsersLoss(t *testing.T) {
	loser, end := startSession(t)
	defer end()
	loser.UID = author.AnyUser
	l := newLedger()
	l.Add(Entry{What: Data, Ino: 7, Owner: 1, Cause: ErrLost, By: []author.Author{loser}, FailsSyncs: true})
	owner, other := Asker{Author: author.Author{UID: author.AnyUser}, User: 1}, Asker{Author: author.Author{UID: author.AnyUser}, User: 2}
	l.AcceptAll(other)
	expectSync(t, "the user who has accepted", l.Vouch(other, true), false)
	expectSync(t, "the author", l.Vouch(Asker{Author: loser, User: 1}, true), true)
	l.AcceptAll(owner)
	expectSync(t, "the author, after the owner has accepted", l.Vouch(Asker{Author: loser, User: 1}, true), false)
}

// Either job may have started the step whose session has lost the data.
func TestEachRunningSessionOfTheUserIsTold(t *testing.T) {
	step, endStep := startSession(t)
	first, endFirst := startSession(t)
	second, endSecond := startSession(t)
	defer endFirst()
	defer endSecond()
	l := newLedger()
	loseData(l, 7, step)
	endStep()
	for _, job := range []author.Author{first, second} {
		expectSync(t, "a job's first sync", l.Vouch(Asker{Author: job}, true), true)
		expectSync(t, "its second", l.Vouch(Asker{Author: job}, true), false)
	}
	ofRoot := newLedger()
	step, endStep = startSession(t)
	loseData(ofRoot, 7, step)
	endStep()
	for _, job := range []author.Author{first, second} {
		job.UID = 0
		expectSync(t, "the first sync of root's job", ofRoot.Vouch(Asker{Author: job, Admin: true}, true), true)
	}
	later, endLater := startSession(t)
	defer endLater()
	expectSync(t, "a later job", l.Vouch(Asker{Author: later}, true), false)
}

func TestManySessionsAreToldAcrossATakeover(t *testing.T) {
	step, endStep := startSession(t)
	var jobs []author.Author
	for range maxTold + 2 {
		job, end := startSession(t)
		defer end()
		jobs = append(jobs, job)
	}
	l := newLedger()
	loseData(l, 7, step)
	endStep()
	last := jobs[len(jobs)-1]
	for _, job := range jobs[:len(jobs)-1] {
		expectSync(t, "a job's first sync", l.Vouch(Asker{Author: job}, true), true)
	}
	successor := newLedger()
	successor.index(successor.store(*l.records[0].Loss, "/f", ErrLost))
	expectSync(t, "the last job's first sync", successor.Vouch(Asker{Author: last}, true), true)
	expectSync(t, "its second", successor.Vouch(Asker{Author: last}, true), false)
}

func TestALossOfRootFailsOneSyncOfEachRunningSession(t *testing.T) {
	sudo, endSudo := startSession(t)
	caller, endCaller := startSession(t)
	defer endCaller()
	sudo.UID = 0
	l := newLedger()
	loseData(l, 7, sudo)
	endSudo()
	if report := l.Report(Asker{Author: caller}, nil); report.Pending != 1 || len(report.Losses) != 0 {
		t.Errorf("the user sees %+v", report)
	}
	expectSync(t, "the user's first sync", l.Vouch(Asker{Author: caller}, true), true)
	expectSync(t, "the second", l.Vouch(Asker{Author: caller}, true), false)
	expectSync(t, "root's", l.Vouch(admin, true), true)
}

func TestAnErrorThatMayBeIgnoredFreesNoSync(t *testing.T) {
	loser, end := startSession(t)
	l := newLedger()
	loseData(l, 7, loser)
	l.Reported(7)
	end()
	l.Sweep()
	if err := l.Unreported(7, older); err != nil {
		t.Errorf("the inode still fails with %v", err)
	}
	expectSync(t, "the user's first sync", l.Vouch(user(1), true), true)
}
