package repair

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/daemon"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// stalledStore runs stall during the first listing, or before the first read of one object.
type stalledStore struct {
	walk.Objects
	object wire.ObjectID
	stall  func()
	polled chan struct{} // reads of the journal's header
}

const journalHead = "journal.0.head"

// awaitPoll returns when the check has read the journal to its present end.
func (s *stalledStore) awaitPoll(ctx context.Context) error {
	for range 2 {
		select {
		case <-s.polled:
		case <-ctx.Done():
			return errors.New("the check does not follow the journal")
		}
	}
	return nil
}

func (s *stalledStore) Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	if obj == s.object {
		s.stall()
	}
	if obj.Name == journalHead {
		select {
		case s.polled <- struct{}{}:
		default:
		}
	}
	return s.Objects.Do(ctx, obj, ops)
}

func (s *stalledStore) List(ctx context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	return s.Objects.List(ctx, pool, func(objs []wire.PGObject, done, total int) {
		each(objs, done, total)
		if done == total/2 {
			s.stall()
		}
	})
}

func (pt *fixture) dial() *client.Client {
	cl, mons, err := mount.DialClient(pt.Context(), pt.l.Env, "test")
	if err != nil {
		pt.Fatal(err)
	}
	pt.Cleanup(func() {
		defer mons.Close()
		if err := cl.Close(context.Background()); err != nil {
			pt.Error(err)
		}
	})
	return cl
}

func (pt *fixture) journalStart() (journal.Pos, error) {
	_, res, err := pt.s.Do(pt.Context(), wire.ObjectID{Pool: pt.p.MetaPool, Name: journalHead}, []wire.ObjOp{{Kind: wire.ObjRead, Len: journal.EncodedHeader}})
	if err != nil {
		return 0, err
	}
	h, err := journal.DecodeHeader(res[0].Data)
	return h.Expire.Pos, err
}

// churn makes directories and hard links, and moves them into /d, until the rank has trimmed its
// journal so many times. After each trim it waits for the check, so that no speed decides the result.
func (pt *fixture) churn(cl *client.Client, check *stalledStore, prefix string, trims int) error {
	k := &client.Caller{}
	start, err := pt.journalStart()
	for i := 0; trims > 0 && err == nil; i++ {
		name := fmt.Sprint(prefix, i)
		if i%4 == 0 {
			dir, made := cl.Mknod(k, wire.RootIno, name, client.Make{Mode: 0o040755})
			_, linked := cl.Link(k, pt.ino["hard"], dir.Ino, "link")
			err = errors.Join(made, linked, cl.Rename(k, wire.RootIno, name, pt.ino["d"], name, 0))
		}
		err = errors.Join(err, cl.Setxattr(k, pt.ino["g"], "user.big", bytes.Repeat([]byte{byte(i)}, 60<<10), 0))
		now, headErr := pt.journalStart()
		err = errors.Join(err, headErr)
		if now > start {
			start, trims = now, trims-1
			err = errors.Join(err, check.awaitPoll(pt.Context()))
		}
	}
	return errors.Join(err, cl.Sync(pt.Context()))
}

func (pt *fixture) checkStalled(path string, stall func(*stalledStore) error) *walk.Report {
	pt.Helper()
	p := pt.p
	p.Live = true
	store := &stalledStore{polled: make(chan struct{}), Objects: pt.s, object: pt.dirObject(pt.ino["sub"])}
	store.stall = sync.OnceFunc(func() {
		if err := stall(store); err != nil {
			pt.Error(err)
		}
	})
	rep, err := walk.CheckSubtree(pt.Context(), store, p, path, nil)
	if err != nil {
		pt.Fatal(err)
	}
	if rep.Restarts > 0 || rep.Readings > 1 || rep.Rechecked > 0 || len(rep.Findings) > 0 {
		pt.Errorf("%s: %d restarts and %d readings found:\n%s", path, rep.Restarts, rep.Readings, texts(rep))
	}
	return rep
}

// A rank keeps 8 segments, so each check outlasts the whole journal three times.
func TestBusyRankForcesNoRestart(t *testing.T) {
	pt := newFixture(t)
	pt.runMDS("b", clustermap.RankActive)
	cl := pt.dial()
	for _, at := range [][2]string{{"", "hard"}, {"", "d"}, {"d", "sub"}, {"sub", "g"}} {
		if _, err := cl.Lookup(&client.Caller{}, max(pt.ino[at[0]], wire.RootIno), at[1]); err != nil {
			t.Fatal(err)
		}
	}
	for i, path := range []string{"/", "/d"} {
		busy := pt.checkStalled(path, func(check *stalledStore) error { return pt.churn(cl, check, fmt.Sprint(i, "-"), 24) })
		if calm := pt.checkStalled(path, func(*stalledStore) error { return nil }); busy.Sum.Names != calm.Sum.Names {
			t.Errorf("%s: looked at %+v under load, and then at %+v", path, busy.Sum, calm.Sum)
		}
	}
}

func TestFailoverForcesNoRestart(t *testing.T) {
	pt := newFixture(t)
	first, err := daemon.StartMDS(t.Context(), pt.l.Env, "b", filepath.Join(pt.l.Dir, "mds.b"), "mem:mds.b")
	if err != nil {
		t.Fatal(err)
	}
	pt.runMDS("c", clustermap.RankActive)
	holder := pt.s.mon.FSMap().Ranks[0].Daemon.Name
	cl := pt.dial()
	pt.checkStalled("/", func(*stalledStore) error {
		err := first.Close()
		_, made := cl.Mknod(&client.Caller{}, wire.RootIno, "after", client.Make{Mode: 0o040755})
		return errors.Join(err, made, cl.Sync(t.Context()))
	})
	if now := pt.s.mon.FSMap().Ranks[0].Daemon.Name; now == holder {
		t.Errorf("mds.%s still has the rank", now)
	}
}
