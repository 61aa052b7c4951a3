package migrate

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
)

const (
	precopyTimeoutNs = 5e9  // for the next answer; slower clients are left to the freeze
	precopyBatch     = 1024 // inodes per step

	// Answers arrive roughly in order, so each step checks the oldest revokes. Tens of thousands
	// may be open: above scanAlways, a scan of all is followed by scanPauseNs for each.
	scanAlways  = 256
	scanPauseNs = 5000
)

// precopy is the state of the Recalling phase. Clients return idle caps and all leases before the
// freeze, because a kernel cannot drop a name while a request is parked in its directory.
type precopy struct {
	inodes     []*cache.Inode  // to visit
	secondPass []*cache.Inode  // nil once it has begun
	dentries   []*cache.Dentry // with leases, in the directory last visited
	caps       []*cache.Inode  // with open revokes
	leases     []*cache.Dentry // with open revokes
	window     subtree.Window
	lastAnswer int64
	nextScan   int64
	scanDue    bool
	bulk       bulkRelease
	held       int // files that had caps when this round began
}

func (p *precopy) open() int { return len(p.caps) + len(p.leases) }

func (p *precopy) deadline(now int64) int64 {
	switch {
	case len(p.bulk.asked) > 0:
		return p.bulk.nextScan
	case p.scanDue:
		return p.nextScan
	case len(p.inodes)+len(p.dentries) > 0 && p.open() < p.window.Size():
		return now + 1e5 // other events go first
	}
	return p.lastAnswer + precopyTimeoutNs
}

// collect forgets the revokes that were answered.
func (p *precopy) collect(now int64) {
	before := p.open()
	for len(p.caps) > 0 && capsReturned(p.caps[0]) {
		p.caps = p.caps[1:]
	}
	for len(p.leases) > 0 && leasesReturned(p.leases[0]) {
		p.leases = p.leases[1:]
	}
	if p.scanDue = p.open() > scanAlways && now < p.nextScan; !p.scanDue {
		p.nextScan = now + int64(before)*scanPauseNs
		p.caps = slices.DeleteFunc(p.caps, capsReturned)
		p.leases = slices.DeleteFunc(p.leases, leasesReturned)
	}
	if p.open() < before {
		p.lastAnswer = now
		p.window.Answered(before-p.open(), now)
	}
}

func capsReturned(in *cache.Inode) bool {
	return in.Dropped() || !slices.ContainsFunc(in.Caps.Sample(), (*caps.Record).Revoking)
}

func leasesReturned(dn *cache.Dentry) bool {
	revoked := func(l *cache.Lease) bool { return l.RevokedAt != 0 }
	return dn.Dropped() || !slices.ContainsFunc(dn.Leases(), revoked)
}

func (x *export) beginPrecopy() errno.Code {
	inodes, e := x.walk()
	if e == uncached {
		return x.reread()
	} else if e != errno.OK {
		return e
	}
	x.beginRound(inodes)
	for _, dn := range x.bounds {
		x.announce(x.Subtrees.Get(dn.Ino()))
	}
	x.phase, x.Root.Freezing = Recalling, true
	x.trimDue = x.isSmall()
	return errno.OK
}

func (x *export) beginRound(inodes []*cache.Inode) {
	p := &x.precopy
	p.inodes, p.secondPass, p.window, p.lastAnswer = inodes, inodes, x.Delay.Window(x.Env.Now), x.Env.Now
	p.held = countHeld(inodes)
	x.askForReleases(inodes)
}

// isSmall reports whether the freeze can flush what the recall changes. The rest of the journal is then
// flushed during the recall, and not after it.
func (x *export) isSmall() bool { return x.reader.entries <= x.Config.Entries/32 }

func countHeld(inodes []*cache.Inode) (n int) {
	for _, in := range inodes {
		if slices.ContainsFunc(in.Caps.Sample(), unwanted) {
			n++
		}
	}
	return n
}

// needsAnotherRound begins one if clients have got many new caps during the last. Otherwise the freeze
// would have to wait for those. Rounds go on only while they become shorter.
func (x *export) needsAnotherRound() bool {
	inodes, e := x.walk()
	x.Env.Work(len(inodes))
	held := countHeld(inodes)
	if e != errno.OK || held <= subtree.MinWindow || held > x.precopy.held*3/4 {
		return false
	}
	x.beginRound(inodes)
	return true
}

// recallIdle fills the window. It reports whether all answers have come, or clients have gone silent.
func (x *export) recallIdle() bool {
	p := &x.precopy
	if x.awaitsReleases() {
		p.lastAnswer = x.Env.Now
		return false
	}
	p.collect(x.Env.Now)
	silent := x.Env.Now-p.lastAnswer >= precopyTimeoutNs
	for n := 0; p.open() < p.window.Size() && n < precopyBatch; n++ {
		switch {
		case len(p.dentries) > 0:
			if dn := pop(&p.dentries); x.revokeLeases(dn) {
				p.leases = append(p.leases, dn)
			}
		case len(p.inodes) > 0:
			x.visit(pop(&p.inodes))
		case p.secondPass != nil && len(p.caps) == 0:
			// A client that returned Fs on a directory may have kept leases in it.
			p.inodes, p.secondPass = p.secondPass, nil
		default:
			return p.open() == 0 || silent
		}
	}
	return silent
}

func (x *export) visit(in *cache.Inode) {
	p := &x.precopy
	if in.Dropped() {
		return
	}
	x.Caps.Publication.Withdraw(in)
	if p.secondPass != nil && in.Caps.Len() > 0 {
		x.Caps.Reissue(in)
		if !capsReturned(in) {
			p.caps = append(p.caps, in)
		}
	}
	if p.secondPass == nil {
		x.Caps.Trimmer.TrimNow(in) // or the freeze would have to journal and flush that
	}
	p.dentries = x.leasedIn(in)
}

// leasedIn lists by name the dentries in a directory that have leases.
func (x *export) leasedIn(in *cache.Inode) (list []*cache.Dentry) {
	if in.Dir() == nil {
		return nil
	}
	for _, dn := range in.Dir().All {
		if len(x.Hooks.Leases(dn)) > 0 {
			list = append(list, dn)
		}
	}
	slices.SortFunc(list, func(a, b *cache.Dentry) int { return cmp.Compare(a.Name(), b.Name()) })
	return list
}

// revokeLeases reports whether dn has any.
func (x *export) revokeLeases(dn *cache.Dentry) bool {
	x.Caps.Leases.RevokeAll(dn)
	return len(dn.Leases()) > 0
}

func pop[T any](stack *[]T) T {
	top := (*stack)[len(*stack)-1]
	*stack = (*stack)[:len(*stack)-1]
	return top
}
