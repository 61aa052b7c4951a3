package loss

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// maxStrangers limits the callers that are remembered as unrelated to every stop.
const maxStrangers = 4096

// A stop keeps a program that has lost changes from destroying older files. Any of those may be the original
// of what was lost.
type stop struct {
	loser     author.Author
	spared    spared
	before    wire.Time
	openFiles []wire.Ino // that can tell the program of a loss
	untold    bool       // some loss has no such file
}

// spared is a process to which a stop does not apply; see mountstate.Loss.
type spared struct {
	process uint32
	alone   bool
	name    string
}

func (r *record) spared() spared {
	return spared{r.Spared, r.SparedAlone, mountstate.Text(r.SparedName[:])}
}

func (s spared) includes(p *author.Processes, caller author.Author) bool {
	ancestry := p.Ancestry(caller.Thread)
	if s.alone { // a shell runs its last command in its own process
		return len(ancestry) > 0 && ancestry[0] == s.process && author.Name(s.process) == s.name
	}
	return slices.Contains(ancestry, s.process)
}

// stops is what the records say about stops. The list never changes, since its readers examine processes
// without the ledger's lock.
type stops struct {
	list []stop
	// strangers spares other users and sessions the reads of /proc. The ledger's lock guards it.
	strangers map[author.Author]bool
}

func (l *Ledger) stopsChanged() {
	l.stops = nil
	l.anyStop.Store(true)
}

// currentStops needs the lock.
func (l *Ledger) currentStops() *stops {
	if l.stops != nil {
		return l.stops
	}
	all := &stops{strangers: map[author.Author]bool{}}
	type program struct {
		loser  author.Author
		spared spared
	}
	places := map[program]int{}
	for _, r := range l.records {
		if !r.Stops {
			continue
		}
		i, known := places[program{r.author(), r.spared()}]
		if !known {
			i = len(all.list)
			places[program{r.author(), r.spared()}] = i
			all.list = append(all.list, stop{loser: r.author(), spared: r.spared()})
		}
		x := &all.list[i]
		x.before = wire.MaxTime(x.before, r.Before)
		if r.OpenFile == 0 {
			x.untold = true
		} else {
			x.openFiles = append(x.openFiles, r.OpenFile)
		}
	}
	l.stops = all
	l.anyStop.Store(len(all.list) > 0)
	return all
}

// HolderOf returns the holder of a lost lock that an author counts for, if there is one.
type HolderOf func(author.Author) (holder author.Author, found bool)

// Stop keeps the authors of a loss from destroying the files that exist by now. openFile is the changed file if
// that is open for writing, and else 0. holderOf may be nil.
//
// The holder of a lost lock is spared. It changes nothing until it closes the locked file, which tells it that
// all its unsynced work is lost, and a database must then be able to recover. The shell that has started the
// holder is told nothing, and so is stopped. So are the holder's children. A holder that is a shell is stopped too,
// since shells ignore a failed close.
func (l *Ledger) Stop(n Number, openFile wire.Ino, p *author.Processes, holderOf HolderOf) (stopped bool) {
	l.mu.Lock()
	records := slices.Clone(l.recordsOf(n))
	if len(records) == 0 { // they were merged
		records = slices.Clone(l.merged)
	}
	authors := make([]author.Author, len(records))
	for i, r := range records {
		authors[i] = r.author()
	}
	l.mu.Unlock()
	now := l.Wall()
	for i, r := range records {
		var holderProcess uint32
		if holderOf != nil {
			holder, found := holderOf(authors[i])
			if found && holder.Thread == 0 { // it stands for the whole program
				continue
			}
			if !author.IsShell(holder.Thread) {
				holderProcess = holder.Thread
			}
		}
		process := p.ProcessOf(authors[i]) // which outlives its threads
		name := author.Name(holderProcess)
		l.mu.Lock()
		r.By = mountstate.Program(process)
		r.Before = now
		r.Spared = holderProcess
		r.SparedAlone = holderProcess != 0
		mountstate.SetText(r.SparedName[:], name)
		if !r.Merged {
			r.OpenFile = openFile
		}
		r.Stops = !r.SessionEnded
		l.stopsChanged()
		l.mu.Unlock()
		stopped = true
	}
	return stopped
}

// AnyStop reports whether some program may be stopped.
func (l *Ledger) AnyStop() bool { return l.anyStop.Load() }

// stopsOf returns the stops that concern a caller.
func (l *Ledger) stopsOf(caller author.Author) []stop {
	if !l.AnyStop() {
		return nil
	}
	l.mu.Lock()
	all := l.currentStops()
	known := all.strangers[caller]
	l.mu.Unlock()
	if known {
		return nil
	}
	var p author.Processes
	own := slices.DeleteFunc(slices.Clone(all.list), func(x stop) bool { return !p.Related(caller, x.loser) })
	// A caller that resembles a loser is no stranger: it counts as that program once the loser has ended.
	if len(own) == 0 && !slices.ContainsFunc(all.list, func(x stop) bool { return caller.Resembles(x.loser) }) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(all.strangers) == maxStrangers {
			clear(all.strangers)
		}
		all.strangers[caller] = true
	}
	return own
}

// Protects reports whether a file that was made at the given time must be kept from a caller.
func (l *Ledger) Protects(born wire.Time, from author.Author) bool {
	var p author.Processes
	return slices.ContainsFunc(l.stopsOf(from), func(x stop) bool {
		return born.Before(x.before) && !x.spared.includes(&p, from)
	})
}

// OpenFiles returns the files whose close would end a stop of the caller.
func (l *Ledger) OpenFiles(caller author.Author) (files []wire.Ino) {
	for _, x := range l.stopsOf(caller) {
		files = append(files, x.openFiles...)
	}
	return files
}

// Told ends the stops for a file whose handle has reported the loss to the program that opened it.
func (l *Ledger) Told(file wire.Ino, opener author.Author) {
	l.changeStops(file, opener, func(r *record) { r.Stops = false })
}

// MayHaveTold is Told for a handle on which only a close has failed. Many programs ignore that, so the shell that
// has started the opener stays stopped. So do the opener's children, since it may itself be a shell. name is
// the opener's command name at that close.
func (l *Ledger) MayHaveTold(file wire.Ino, opener author.Author, name string) {
	process := new(author.Processes).ProcessOf(opener).Thread
	isShell := author.IsShell(process)
	l.changeStops(file, opener, func(r *record) {
		if r.Spared == 0 && !isShell {
			r.Spared = process
			r.SparedAlone = true
			mountstate.SetText(r.SparedName[:], name)
		}
		r.OpenFile = 0
	})
}

func (l *Ledger) changeStops(file wire.Ino, opener author.Author, change func(*record)) {
	own := l.stopsOf(opener)
	if len(own) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.records {
		if r.Stops && r.OpenFile == file && slices.ContainsFunc(own, func(x stop) bool { return x.loser == r.author() }) {
			change(r)
			l.stops = nil
		}
	}
	l.currentStops()
}
