package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/op"
)

// The client does not see the stores to a mapping, so they have no place among the steps of a replay. They may precede
// every change of their program, and they may follow every change.

// checkStores treats what a mapping may hold like buffered writes: the stores are lost if another host has changed
// the file. Stores have no order, so they may precede every change. Their authors then keep no unsynced change, and
// all originals are protected. That also holds without a dirty page, since a truncation makes the kernel drop pages.
func (r *reclaim) checkStores(o *op.Op, f *strandedFile) {
	if f.storing {
		r.protectFrom(beforeAll)
	}
	if !f.mapped {
		return
	}
	err := r.refresh(o, f)
	if err == nil {
		err = r.claim(o, f, nil)
	}
	if r.over() {
		return
	}
	if err != nil {
		r.loseStores(o, f)
	}
	if err != nil && !f.discarded || f.deletedByOthers() {
		r.protectFrom(beforeAll)
	}
}

func (r *reclaim) loseStores(o *op.Op, f *strandedFile) {
	f.mapped = false
	f.baseless = false
	for _, by := range r.Kernel.LosePages(o, f.in) {
		r.cut(by, beforeAll)
		r.lostStores.Add(r.processes, by, beforeAll)
	}
}

// mappedBy returns the files that may hold stores of certain programs.
func mappedBy(files []*strandedFile, match func(*strandedFile, author.Author) bool) []*strandedFile {
	return slices.DeleteFunc(slices.Clone(files), func(f *strandedFile) bool {
		m := f.in.Mapping
		return !f.mapped || m == nil || !slices.ContainsFunc(m.Mappers(), func(by author.Author) bool { return match(f, by) })
	})
}

func anybody(*strandedFile, author.Author) bool { return true }

// mayPrecedeRemoval reports whether stores may be the copy of a file whose removal the cluster has. Their point is only
// a bound, which the removals of all users would pass on any busy mount. So only the same user or session counts.
func (r *reclaim) mayPrecedeRemoval(by author.Author, s author.Stores) bool {
	return s.Any && (s.Since == 0 || r.Env.Reached.RemovalBeyond(by, s.Since))
}

// mayHoldLastCopy is mayPrecedeRemoval for the pages of a file, which all its mappers share.
func (r *reclaim) mayHoldLastCopy(f *strandedFile) bool {
	m := f.in.Mapping
	return slices.ContainsFunc(m.Mappers(), func(by author.Author) bool { return r.mayPrecedeRemoval(by, m.Stores()) })
}

// checkMappers drops the stores of each program that has lost a change, because they may erase the original of what is
// lost. Like writes, they stay if the cluster has a removal that may follow them. checkMappers reports whether it has
// dropped any pages.
func (r *reclaim) checkMappers(o *op.Op, files []*strandedFile) (dropped bool) {
	isCut := func(f *strandedFile, by author.Author) bool {
		return r.cuts.Covers(r.processes, by, author.Last) && !r.mayHoldLastCopy(f)
	}
	for !r.over() {
		r.spreadCuts()
		lost := mappedBy(files, isCut)
		if len(lost) == 0 {
			break
		}
		r.eachFile(o, lost, r.loseStores)
		dropped = true
	}
	return dropped
}
