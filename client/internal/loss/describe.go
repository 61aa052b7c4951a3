package loss

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/wire"
)

// maxNamed limits the processes and the files that a Stopped names.
const maxNamed = 64

func describeLocks(locks []holders.Stopped, reader Asker, paths map[wire.Ino]string) (all []Stopped) {
	slices.SortFunc(locks, func(a, b holders.Stopped) int { return cmp.Compare(a.Ino, b.Ino) })
	for _, l := range locks {
		isReaders := func(a author.Author) bool { return reader.Admin || a.SharesUserOrSession(reader.Author) }
		if slices.ContainsFunc(l.Programs, isReaders) {
			x := describe(l.UID, l.Programs, []wire.Ino{l.Ino}, paths)
			x.Lock = true
			all = append(all, x)
		}
	}
	return all
}

func describeStops(stops *stops, reader Asker, paths map[wire.Ino]string) (all []Stopped) {
	var p author.Processes
	for _, x := range stops.list {
		if !reader.Admin && !x.loser.SharesUserOrSession(reader.Author) {
			continue
		}
		files := x.openFiles
		if x.untold {
			files = nil
		}
		program := p.ProcessOf(x.loser)
		spared := p.ProcessOf(author.Author{Thread: x.spared.process}).Thread
		if spared != 0 { // only its ancestors are left
			program.Thread = 0
		}
		stopped := describe(x.loser.UID, []author.Author{program}, files, paths)
		stopped.Except = spared
		stopped.ExceptAlone = x.spared.alone
		all = append(all, stopped)
	}
	return all
}

func describe(uid uint32, programs []author.Author, files []wire.Ino, paths map[wire.Ino]string) (x Stopped) {
	if uid != author.AnyUser {
		x.UID = &uid
	}
	for _, program := range programs[:min(len(programs), maxNamed)] {
		if program.Thread == 0 {
			x.Session = program.Session
		} else {
			x.Processes = append(x.Processes, Process{PID: program.Thread, Name: author.Name(program.Thread)})
		}
	}
	files = slices.Compact(slices.Sorted(slices.Values(files)))
	for _, ino := range files[:min(len(files), maxNamed)] {
		x.Close = append(x.Close, cmp.Or(paths[ino], fmt.Sprintf("? (%v)", ino)))
	}
	return x
}
