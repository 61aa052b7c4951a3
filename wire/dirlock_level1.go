package wire

// Level 1 has separate messages for ipolicy and ifile, a query in place of the gather of inest,
// and no idft.

// AtLevel1 translates m for a rank of level 1. It returns nil if that rank needs no message.
func (m *DirLock) AtLevel1() Message {
	fromAuth, release := m.Op < ReplicaDiscover, m.Op == ReplicaRelease
	switch policy, file := m.Lock == DirLockPolicy, m.Lock == DirLockFile; {
	case policy && m.Op == ReplicaDiscover:
		return &Discover{Ino: m.Ino, Ask: m.Request}
	case policy && m.Op == ReplicaRedirect:
		return &Replica{Ino: m.Ino, Ask: m.Request, At: int32(m.Auth) + 1}
	case policy && fromAuth:
		return &Replica{Ino: m.Ino, ID: m.ID, Ask: m.Request, Word: m.Msg, State: m.State,
			Over: m.Op == ReplicaRevoke, Upper: m.Policy}
	case policy:
		return &ReplicaSays{Ino: m.Ino, ID: m.ID, Word: m.Msg, Over: release}
	case file && fromAuth:
		return &Copy{Ino: m.Ino, ID: m.ID, Word: m.Msg, State: m.State}
	case file:
		s := &m.Stat
		return &CopySays{Ino: m.Ino, ID: m.ID, Word: m.Msg, Lost: release,
			Entries: s.Entries, Subdirs: s.Subdirs, Change: s.Change, Mtime: s.Mtime, Ctime: s.Ctime}
	case m.Timeout > 0:
		return &SumsAsk{Seq: m.ID, Below: m.Roots, Left: m.Timeout}
	}
	return nil
}

// AsDirLock returns msg if it is a DirLock, the translation of a level 1 message about ipolicy or
// ifile, or nil.
func AsDirLock(msg Message) *DirLock {
	switch m := msg.(type) {
	case *DirLock:
		return m
	case *Discover:
		return &DirLock{Lock: DirLockPolicy, Op: ReplicaDiscover, Ino: m.Ino, Request: m.Ask}
	case *Replica:
		out := &DirLock{Lock: DirLockPolicy, Op: authOp(m.Word, m.Over), Ino: m.Ino, ID: m.ID,
			Request: m.Ask, State: m.State, Msg: m.Word, Policy: m.Upper}
		if m.ID == 0 {
			out.Op, out.Auth = ReplicaRedirect, Rank(m.At-1)
		}
		return out
	case *ReplicaSays:
		return &DirLock{Lock: DirLockPolicy, Op: replicaOp(m.Word, m.Over), Ino: m.Ino, ID: m.ID, Msg: m.Word}
	case *Copy:
		return &DirLock{Lock: DirLockFile, Op: authOp(m.Word, false), Ino: m.Ino, ID: m.ID, Msg: m.Word,
			State: m.State}
	case *CopySays:
		return &DirLock{Lock: DirLockFile, Op: replicaOp(m.Word, m.Lost), Ino: m.Ino, ID: m.ID, Msg: m.Word,
			Stat: FragStat{Entries: m.Entries, Subdirs: m.Subdirs, Change: m.Change, Mtime: m.Mtime, Ctime: m.Ctime}}
	}
	return nil
}

func authOp(lockMsg uint8, ends bool) DirLockOp {
	switch {
	case ends:
		return ReplicaRevoke
	case lockMsg == 0:
		return ReplicaGrant
	}
	return ReplicaTell
}

func replicaOp(lockMsg uint8, ends bool) DirLockOp {
	switch {
	case ends:
		return ReplicaRelease
	case lockMsg == 0:
		return ReplicaConfirm
	}
	return ReplicaAnswer
}
