package mds

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Three ranks, directories that are handed around and worked in by two users, ranks that die at any
// journal write or message: what was answered is there in the end, nothing else, each directory has
// one owner, the sums at the root are exact, and fsck finds nothing.
func TestRanksHandDirectoriesAround(t *testing.T) {
	t.Parallel()
	seeds := int64(40)
	if testing.Short() {
		seeds = 10
	}
	if n, err := strconv.Atoi(os.Getenv("CAPSTAN_SEEDS")); err == nil {
		seeds = int64(n)
	}
	pins, filled, deaths, together := 0, 0, 0, 0
	for _, seed := range searchSeeds(t, seeds) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			p, f, d, n := playRanks(t, seed)
			pins, filled, deaths, together = pins+p, filled+f, deaths+d, together+n
		})
	}
	if seeds >= 40 && (pins < 2*int(seeds) || 2*filled < int(seeds) || deaths < int(seeds) || 2*together < int(seeds)) { // a few may come to less
		t.Errorf("only %d hand-overs, %d of them with contents, %d deaths and %d changes that several ranks made together", pins, filled, deaths, together)
	}
}

func playRanks(t *testing.T, seed int64) (pins, filled, deaths, together int) {
	rk := newRanks(t, seed, 3)
	us := []*user{rk.user(), rk.user()}
	for _, w := range rk.w[:seed%4] {
		w.startStandby()
	}
	rk.crash = func(int) bool {
		if rk.rng.Intn(25) > 0 {
			return false
		}
		w := rk.w[rk.rng.Intn(len(rk.w))]
		if w.dead {
			return false
		}
		deaths++
		w.crash()
		return true
	}
	defer func() {
		if t.Failed() {
			for _, l := range rk.log[max(0, len(rk.log)-40):] {
				t.Log(l)
			}
		}
	}()
	type place struct {
		ino   wire.Ino
		up    *place
		name  string
		names map[string]wire.Ino
	}
	top := &place{ino: root, names: map[string]wire.Ino{}}
	places := []*place{top}
	for i := range 80 {
		u := us[rk.rng.Intn(2)]
		p := places[rk.rng.Intn(len(places))]
		name := fmt.Sprint("f", rk.rng.Intn(4))
		has := func(m *wire.Request, want errno.Code) {
			t.Helper()
			if rep := u.ask(m); rep.Errno != uint32(want) {
				t.Fatalf("step %d: %v %v/%q: errno %d, want %d", i, m.Op, m.Ino, m.Name, rep.Errno, want)
			}
		}
		switch rk.rng.Intn(11) {
		case 0:
			if len(places) < 6 {
				n := fmt.Sprint("d", len(places))
				if i%2 == 0 {
					n = fmt.Sprint("e", i)
				}
				if p.names[n] == 0 {
					places = append(places, &place{ino: u.mkdir(p.ino, n), up: p, name: n, names: map[string]wire.Ino{}})
					p.names[n] = places[len(places)-1].ino
				}
			}
		case 1, 2:
			if p.names[name] != 0 {
				has(&wire.Request{Op: wire.OpMkdir, Ino: p.ino, Name: name, Mode: 0o755}, eEXIST)
			} else {
				p.names[name] = u.create(p.ino, name)
			}
		case 3:
			want := ok
			if p.names[name] == 0 {
				want = eNOENT
			}
			has(&wire.Request{Op: wire.OpUnlink, Ino: p.ino, Name: name}, want)
			delete(p.names, name)
		case 4:
			if got := u.lookup(p.ino, name); got != p.names[name] {
				t.Fatalf("step %d: lookup of %v/%q: %v", i, p.ino, name, got)
			}
		case 5:
			if p == top {
				continue
			}
			own := rk.ownerNow(p.ino)
			to := rk.rng.Intn(4) - 1
			rep := u.pin(p.ino, to)
			switch errno.Code(rep.Errno) {
			case ok:
				pins++
				if len(p.names) > 0 {
					filled++
				}
			default:
				t.Fatalf("step %d: mds.%d's %v is not handed to mds.%d: errno %d", i, own, p.ino, to, rep.Errno)
			}
		case 6:
			if p == top {
				continue
			}
			if len(p.names) > 0 {
				has(&wire.Request{Op: wire.OpRmdir, Ino: p.up.ino, Name: p.name}, eNOTEMPTY)
				continue
			}
			has(&wire.Request{Op: wire.OpRmdir, Ino: p.up.ino, Name: p.name}, ok)
			delete(p.up.names, p.name)
			places = slices.DeleteFunc(places, func(x *place) bool { return x == p })
		case 7: // by number, of whoever; what a name leads to may have come from anywhere
			if p.names[name] != 0 && name[0] == 'f' {
				u.at[p.names[name]] = wire.Rank(rk.rng.Intn(3))
				has(&wire.Request{Op: wire.OpGetattr, Ino: p.names[name]}, ok)
			}
		case 8:
			to, dst := places[rk.rng.Intn(len(places))], fmt.Sprint("f", rk.rng.Intn(4))
			if i%3 == 0 && p != top { // the directory itself, to another place or over another name
				m := &wire.Request{Op: wire.OpRename, Ino: p.up.ino, Name: p.name, NewDir: to.ino, NewName: fmt.Sprint("m", i)}
				for at := to; at != nil; at = at.up {
					if at == p {
						has(m, eINVAL)
						m = nil
						break
					}
				}
				if m != nil {
					has(m, ok)
					delete(p.up.names, p.name)
					p.up, p.name = to, m.NewName
					to.names[p.name] = p.ino
				}
				continue
			}
			m := &wire.Request{Op: wire.OpRename, Ino: p.ino, Name: name, NewDir: to.ino, NewName: dst, RenameFlags: uint32(rk.rng.Intn(3))}
			a, b := p.names[name], to.names[dst]
			switch {
			case a == 0 || m.RenameFlags == wire.RenameExchange && b == 0:
				has(m, eNOENT)
			case m.RenameFlags == wire.RenameNoReplace && b != 0:
				has(m, eEXIST)
			default:
				has(m, ok)
				if a == b {
					continue
				}
				if delete(p.names, name); m.RenameFlags == wire.RenameExchange {
					p.names[name] = b
				}
				to.names[dst] = a
			}
		case 9, 10:
			from := places[rk.rng.Intn(len(places))]
			of := from.names[fmt.Sprint("f", rk.rng.Intn(4))]
			if of == 0 {
				continue
			}
			want := ok
			if p.names[name] != 0 {
				want = eEXIST
			}
			if has(&wire.Request{Op: wire.OpLink, Ino: p.ino, Name: name, Other: of}, want); want == ok {
				p.names[name] = of
			}
		}
	}
	for _, l := range rk.log {
		if strings.Contains(l, "wire.PartDone") {
			together++
		}
	}
	rk.crash = nil
	for range 2 { // the first round of moves may take others away from their pins
		for _, p := range places { // a directory that is away from its pin migrates when it is next read
			us[0].must(&wire.Request{Op: wire.OpGetattr, Ino: p.ino})
		}
		rk.rest()
	}
	files := map[wire.Ino]uint32{}
	for _, p := range places {
		rk.oneOwner(us[0], p.ino)
		var want, got []string
		for _, n := range slices.Sorted(maps.Keys(p.names)) {
			ino := p.names[n]
			want = append(want, n)
			rk.oneOwner(us[1], ino)
			if n[0] == 'f' {
				files[ino]++
			}
		}
		got = us[0].list(p.ino)
		sort.Strings(want)
		sort.Strings(got)
		if !slices.Equal(got, want) {
			t.Errorf("%v has %v, should have %v", p.ino, got, want)
		}
	}
	for ino, n := range files {
		if st := us[0].must(&wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAll}).Target; st.Attr.Nlink != n {
			t.Errorf("%v has link count %d, and %d names", ino, st.Attr.Nlink, n)
		}
	}
	rk.rest()
	rk.lookAbove()
	for _, p := range places {
		path := ""
		for at := p; at != top; at = at.up {
			path = "/" + at.name + path
		}
		rk.knownAs(p.ino, path)
	}
	rk.fsck("at rest")
	if got, want := us[1].vxattr(root, "ceph.dir.rfiles")+" "+us[1].vxattr(root, "ceph.dir.rsubdirs"), fmt.Sprint(len(files), " ", len(places)); got != want {
		t.Errorf("files and directories below the root: %s, should be %s", got, want)
	}
	return pins, filled, deaths, together
}

// oneOwner sees that all ranks lead to one that has an inode, and nobody else has it.
func (rk *ranks) oneOwner(u *user, ino wire.Ino) {
	rk.t.Helper()
	own := wire.NoRank
	for n := range rk.w {
		u.at[ino] = wire.Rank(n)
		u.must(&wire.Request{Op: wire.OpGetattr, Ino: ino})
		if own != wire.NoRank && u.at[ino] != own {
			rk.t.Errorf("%v: who asks mds.%d comes to mds.%d, others to mds.%d", ino, n, u.at[ino], own)
		}
		own = u.at[ino]
	}
	for _, w := range rk.w {
		if in := w.r.cache.Inode(ino); in != nil && !in.IsStub() && w.cfg.Rank != own {
			rk.t.Errorf("%v is mds.%d's, and in the cache of mds.%d", ino, own, w.cfg.Rank)
		}
		if m := w.r.subtrees.Get(ino); m != nil && m.State == record.Importing || w.r.subtrees.NumExports() > 0 {
			rk.t.Errorf("%v is pending at mds.%d, or that is exporting", ino, w.cfg.Rank)
		}
	}
}

// ownerNow is who thinks that it owns a directory, for people.
func (rk *ranks) ownerNow(ino wire.Ino) wire.Rank {
	for _, w := range rk.w {
		if !w.dead && w.r.whose(ino) == w.cfg.Rank {
			return w.cfg.Rank
		}
	}
	return wire.NoRank
}
