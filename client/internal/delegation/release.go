package delegation

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// conflicts locks the inodes whose caps stand in the way of a request about first. The second is the one that
// a rename replaces. If the client is wrong about a name, it only gives up a cap for nothing.
func (m *Manager) conflicts(o *op.Op, first *inode.Inode, r *wire.Request) (target, replaced capability.Conflict) {
	named := func(dir *inode.Inode, name string) capability.Conflict {
		if dir == nil {
			return capability.Conflict{}
		}
		ino, _ := dir.Believes(name)
		return capability.Conflict{In: m.Inodes.Lock(o, ino), Bits: caps.LinkShared}
	}
	switch r.Op {
	case wire.OpSetattr, wire.OpSetxattr, wire.OpRmxattr:
		target = capability.Conflict{In: first, Bits: capability.AttrBits(r)}
	case wire.OpLink:
		target = capability.Conflict{In: m.Inodes.Lock(o, r.Other), Bits: caps.LinkShared}
	case wire.OpUnlink, wire.OpRmdir:
		in := named(first, r.Name).In
		ino, _ := first.Believes(r.Name)                                                  // again, since locking may have left a gap
		last := in != nil && in.Ino == ino && in.Attr.Nlink <= 1 && !in.Use.Opens().Any() // else fstat shows the count
		target = capability.Conflict{In: in, Bits: caps.LinkShared, LastLink: last}
	case wire.OpRename:
		target, replaced = named(first, r.Name), named(m.Inodes.Lock(o, r.NewDir), r.NewName)
	}
	return target, replaced
}

// release gives up within a request the caps that the rank would revoke for it.
func (m *Manager) release(o *op.Op, first *inode.Inode, r *wire.Request) {
	target, replaced := m.conflicts(o, first, r)
	if target.In == nil {
		return
	}
	to, _ := m.Requests.Route(r, first)
	m.Caps.Withdraw(o, target, to)
	if replaced.In != nil {
		m.Caps.Withdraw(o, replaced, to)
	}
	to, _ = m.Requests.Route(r, first)
	if m.Caps.Cede(target, to) {
		r.Release = append(r.Release, *m.Caps.NewUpdate(target.In))
	}
	if replaced.In != nil && m.Caps.Cede(replaced, to) {
		r.Release = append(r.Release, *m.Caps.NewUpdate(replaced.In))
		m.Caps.LinksMayChange(replaced.In)
	}
}
