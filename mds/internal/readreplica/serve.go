package readreplica

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// fetchNs is how long reads wait for a page. It is less than a client waits for a replica.
	fetchNs = 1.5e9
	// refetchNs is the age at which a page is fetched again if it lacks something.
	refetchNs = 3e9
	// storedIntervals is how long the pages of an authority are kept without use.
	storedIntervals = 30
	// unaskedBytes of inline data go with any reply, because an open without them needs the authority.
	unaskedBytes = 4 * wire.MaxInlineBytes

	waitPage = "the entries are fetched from the rank of the directory"
)

// fetchedPage is the state of a read, which waits for each page only once.
type fetchedPage struct{ id wire.PageID }

func (s *Service) checkRead(q *request.Request) errno.Code {
	switch r := q.Replica; {
	case !mayRead(q.Session):
		return errno.EACCES
	case r == nil || r.Auth < 0 || r.Auth >= wire.MaxRanks || r.Bits > wire.MaxPageBits:
		return errno.EINVAL
	case q.Name != "":
		return request.CheckName(q.Name)
	}
	return errno.OK
}

// read answers OpReadReplica. It fails with EBUSY if the directory is not published, and with EAGAIN
// if the page did not come in time.
func (s *Service) read(q *request.Request) errno.Code {
	cookie := q.Cookie + 1
	if q.Name != "" {
		cookie = wire.NameCookie(q.Name)
	}
	id := wire.PageOf(q.Ino, q.Replica.Bits, cookie)
	rep, e := s.readPage(q, id)
	if e == errno.OK && len(rep.Entries) == 0 && !rep.End { // the listing has reached the end of that page
		id.Prefix++
		rep, e = s.readPage(q, id)
	}
	if e == errno.OK && len(rep.Entries) == 0 && !rep.End {
		e = errno.EBUSY
	}
	if e != errno.OK {
		if e != errno.Parked {
			s.counts.Refused++
		}
		return e
	}
	s.counts.Answered++
	q.Listed = len(rep.Entries)
	q.Stamp = s.ownStamp
	return q.Reply(rep)
}

func (s *Service) readPage(q *request.Request, id wire.PageID) (*wire.Reply, errno.Code) {
	src, p := s.store.find(q.Replica.Auth, id, q.Replica.Seq)
	if p == nil {
		return nil, s.awaitPage(q, id)
	}
	src.usedAt = s.Env.Now
	rep, complete := src.show(p, q.Request)
	if !complete && s.Env.Now-p.fetchedAt >= refetchNs && s.awaitPage(q, id) == errno.Parked {
		return nil, errno.Parked
	}
	if p.refused {
		return nil, errno.EBUSY
	}
	_, next := id.Cookies()
	rep.End = q.Name != "" || next > wire.MaxCookie
	return rep, errno.OK
}

// show returns the entry of a name, or those after a cookie. complete: all have their inodes.
func (src *source) show(p *page, m *wire.Request) (rep *wire.Reply, complete bool) {
	rep, complete = &wire.Reply{ReplicaSeq: src.seq}, !p.refused
	first := slices.IndexFunc(p.entries, func(e wire.DirEntry) bool {
		return e.Name == m.Name || m.Name == "" && e.Cookie > m.Cookie
	})
	if first < 0 {
		return rep, complete
	}
	end := len(p.entries)
	if m.Name != "" {
		end = first + 1
	}
	rep.Entries = slices.Clone(p.entries[first:end])
	dataBytes := 0
	for i := range rep.Entries {
		e := &rep.Entries[i]
		e.Stat = src.inodes[e.Ino]
		if e.Stat == nil {
			complete = false
			continue
		}
		dataBytes += len(e.Stat.InlineData)
		if dataBytes > unaskedBytes && m.Flags&wire.ReqReadAhead == 0 {
			e.Stat = new(*e.Stat)
			e.Stat.InlineData = nil
		}
	}
	return rep, complete
}

// awaitPage parks a read while its page is fetched, or else returns an error.
func (s *Service) awaitPage(q *request.Request, id wire.PageID) errno.Code {
	key, last := pendingKey{q.Replica.Auth, id}, request.State[fetchedPage](q)
	if last.id.Dir == id.Dir && last.id.Prefix >= id.Prefix || !s.Env.PeerActive(key.auth) {
		return errno.EAGAIN
	}
	last.id = id
	f := s.store.pending[key]
	if f == nil || s.Env.Now-f.sentAt >= refetchNs {
		if s.store.bytes() >= s.Cache.Limit()/cacheShare {
			return errno.EBUSY
		}
		f = &pendingFetch{sentAt: s.Env.Now}
		s.store.pending[key] = f
		defer s.send(key.auth, 0, &wire.PageFetch{ID: id}) // last, since this rank may answer at once
	}
	if s.Env.Now-f.sentAt >= fetchNs {
		return errno.EAGAIN
	}
	f.waiters.Wait(q.Waker())
	return q.ParkUntil(f.sentAt+fetchNs, waitPage)
}
