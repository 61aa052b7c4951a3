package store

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/perm"
)

func partData(fill byte, size int) string { return strings.Repeat(string('a'+fill), size) }

func (f fixture) begin(user perm.Creds, key string) (id string) {
	f.Helper()
	f.must(f.as(user, func(b *Bucket) (err error) {
		id, err = b.BeginUpload(key, Meta{}, nil, Checksum{})
		return err
	}))
	return id
}

func (f fixture) inUpload(user perm.Creds, key, id string, op func(*Upload) error) error {
	return f.as(user, func(b *Bucket) error {
		u, err := b.Upload(key, id)
		if err != nil {
			return err
		}
		return op(u)
	})
}

func (f fixture) putPartBody(user perm.Creds, key, id string, number int32, body Body) error {
	return f.inUpload(user, key, id, func(u *Upload) error {
		_, err := u.PutPart(number, body)
		return err
	})
}

func (f fixture) putPart(user perm.Creds, key, id string, number int32, data string) error {
	return f.putPartBody(user, key, id, number, bodyOf(data))
}

type testPart struct {
	number int32
	data   string
}

func (f fixture) complete(key, id string, cond Condition, parts ...testPart) error {
	req := Completion{Key: key, ID: id, Condition: cond}
	for _, p := range parts {
		req.Parts = append(req.Parts, PartRef{p.number, md5Of(p.data)})
	}
	return f.as(owner, func(b *Bucket) error {
		_, err := b.Complete(req)
		return err
	})
}

func TestACompletionCopiesOnlyWhatIsOutOfPlace(t *testing.T) {
	const size = MinPartBytes + 3
	one, two, other := testPart{1, partData(1, size)}, testPart{2, partData(2, size)}, testPart{1, partData(3, size)}
	tail, last := testPart{3, "tail"}, testPart{3, partData(4, MinPartBytes)}
	for name, c := range map[string]struct {
		sent, chosen []testPart
		copied       uint64
	}{
		"backwards":     {[]testPart{tail, two, one}, []testPart{one, two, tail}, 4},
		"sent again":    {[]testPart{one, two, other}, []testPart{other, two}, size},
		"with a gap":    {[]testPart{two, tail}, []testPart{two, tail}, size + 4},
		"some left out": {[]testPart{one, two}, []testPart{one}, size},
		"other sizes":   {[]testPart{two, {1, one.data + "x"}}, []testPart{{1, one.data + "x"}, two}, size},
		"last first":    {[]testPart{last, two, one}, []testPart{one, two, last}, MinPartBytes},
		"shifted":       {[]testPart{one, {2, two.data + "x"}, {3, two.data}}, []testPart{one, {2, two.data + "x"}, {3, two.data}}, 3*size + 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			gateways := []fixture{f, f.otherGateway()}
			id := f.begin(owner, "a/k")
			for i, p := range c.sent {
				f.must(gateways[i%2].putPart(owner, "a/k", id, p.number, p.data))
			}
			f.fails("before the completion", f.getError(owner, "a/k"), ErrNoKey)
			f.must(f.complete("a/k", id, ifETag(""), c.chosen...))
			f.must(gateways[1].complete("a/k", id, ifETag(""), c.chosen...))
			var want string
			for _, p := range c.chosen {
				want += p.data
			}
			if o, copied := gateways[1].holds("a/k", want), f.store.Counts().CopiedBytes; copied != c.copied || o.upload != id {
				t.Errorf("it has copied %d bytes, want %d: %+v", copied, c.copied, o)
			}
			f.shows("a", "a/k")
			f.fails("a late part", f.putPart(owner, "a/k", id, 1, other.data), ErrNoUpload)
			f.must(f.delete(owner, "a/k"))
		})
	}
}

// stalled hands out its data, and then waits.
type stalled struct{ reached, resume chan struct{} }

func (s stalled) Read([]byte) (int, error) {
	close(s.reached)
	<-s.resume
	return 0, io.EOF
}

// A client that has timed out sends its part again, while the first attempt is still being written.
func TestASlowPartCannotChangeTheObject(t *testing.T) {
	f := newFixture(t)
	id, part := f.begin(owner, "k"), testPart{1, partData(1, MinPartBytes)}
	stall, ended := stalled{make(chan struct{}), make(chan struct{})}, make(chan error)
	slow := io.MultiReader(strings.NewReader(partData(2, chunkBytes)), stall, strings.NewReader(partData(2, MinPartBytes-chunkBytes)))
	slowGateway := f.otherGateway()
	go func() { ended <- slowGateway.putPartBody(owner, "k", id, 1, Body{Reader: slow, Size: MinPartBytes}) }()
	<-stall.reached
	err := errors.Join(f.putPart(owner, "k", id, 1, part.data), f.complete("k", id, nil, part))
	close(stall.resume)
	f.fails("the slow part", <-ended, ErrNoUpload)
	f.must(err)
	f.holds("k", part.data)
	f.shows("k")
}

func TestAFailedRequestLeavesTheUpload(t *testing.T) {
	f := newFixture(t)
	id, one, two := f.begin(owner, "k"), testPart{1, partData(1, MinPartBytes)}, testPart{2, "small"}
	f.must(f.putPart(owner, "k", id, 1, one.data))
	f.must(f.putPart(owner, "k", id, 2, two.data))
	f.must(f.putPart(owner, "k", id, 3, two.data))
	broken := Body{Reader: strings.NewReader(partData(2, MinPartBytes-1)), Size: MinPartBytes}
	f.fails("a short part", f.putPartBody(owner, "k", id, 1, broken), ErrBodyLength)
	f.fails("another's upload", f.putPart(alice, "k", id, 1, ""), ErrNoUpload)
	f.fails("another key", f.putPart(owner, "j", id, 1, ""), ErrNoUpload)
	f.fails("order", f.complete("k", id, nil, two, one), ErrPartOrder)
	if _, ok := errors.AsType[*InvalidPartError](f.complete("k", id, nil, one, testPart{2, "other"})); !ok {
		t.Error("a wrong ETag has passed")
	}
	if _, ok := errors.AsType[*SmallPartError](f.complete("k", id, nil, two, testPart{3, two.data})); !ok {
		t.Error("a small part has passed")
	}
	checks := 0
	failsAtTheEnd := func(*Object) error {
		checks++
		return map[bool]error{true: errCondition}[checks > 1]
	}
	f.fails("condition", f.complete("k", id, failsAtTheEnd, one, two), errCondition)
	f.must(f.complete("k", id, nil, one))
	f.holds("k", one.data)
}

func TestAFarSlotDoesNotExceedTheQuota(t *testing.T) {
	f := newFixture(t)
	f.must(unix.Setxattr(f.dir, "ceph.quota.max_bytes", []byte("30000000"), 0))
	id, part := f.begin(owner, "k"), testPart{MaxParts, partData(1, MinPartBytes)}
	f.must(f.putPart(owner, "k", id, 1, part.data)) // it fixes the size of the slots
	f.must(f.putPart(owner, "k", id, part.number, part.data))
	f.must(f.complete("k", id, nil, part))
	f.holds("k", part.data)
}

// GW6.
func TestAbandonedUploadsAreRemoved(t *testing.T) {
	f := newFixture(t)
	f.mkdir("dir", 0o777)
	id := f.begin(alice, "dir/old")
	f.must(f.putPart(alice, "dir/old", id, 1, "part"))
	f.must(os.Rename(f.path("dir"), f.path("moved")))
	f.write(TempPrefix+newID(), "of a gateway that died", 0o644)
	disguised := TempPrefix + newID()
	f.write(disguised+"/data", "no upload", 0o644)
	cutOff := time.Now()
	recent := f.begin(alice, "recent")
	f.list(Query{Delimiter: "/", Max: 10})

	f.must(f.store.Sweep(t.Context(), cutOff))
	f.must(f.as(alice, func(b *Bucket) error {
		uploads, err := b.Uploads()
		if len(uploads) != 1 || uploads[0].ID != recent {
			t.Errorf("left: %+v", uploads)
		}
		return err
	}))
	f.must(f.inUpload(alice, "recent", recent, (*Upload).Abort))
	f.shows(disguised, disguised+"/data", "moved")
}

// The cap on a new part's xattrs can come and go while they are set.
func TestConcurrentPartsAreAllFound(t *testing.T) {
	const rounds, parts = 5, 128
	f := newFixture(t)
	for range rounds {
		id := f.begin(owner, "k")
		var senders errgroup.Group
		senders.SetLimit(8)
		for n := range int32(parts) {
			senders.Go(func() error { return f.putPart(owner, "k", id, n+1, "x") })
		}
		f.must(senders.Wait())
		f.must(f.inUpload(owner, "k", id, func(u *Upload) error {
			found, _, err := u.Parts(0, MaxParts)
			if len(found) != parts {
				t.Errorf("found %d parts of %d", len(found), parts)
			}
			return errors.Join(err, u.Abort())
		}))
	}
}

func TestWhoeverPaysForAnUploadCanAbortIt(t *testing.T) {
	f := newFixture(t)
	sees := func(user perm.Creds, want int) {
		t.Helper()
		f.must(f.as(user, func(b *Bucket) error {
			uploads, err := b.Uploads()
			if len(uploads) != want || want > 0 && uploads[0].UID != alice.UID {
				t.Errorf("user %d sees %+v, want %d of alice", user.UID, uploads, want)
			}
			return err
		}))
	}
	f.must(f.put(alice, "hers/", ""))
	for _, payer := range []perm.Creds{owner, perm.Assumed(0, 0)} {
		id := f.begin(alice, "hers/k")
		f.must(f.putPart(alice, "hers/k", id, 1, "part"))
		sees(payer, 1)
		sees(bob, 0)
		f.fails("a stranger aborts", f.inUpload(bob, "hers/k", id, (*Upload).Abort), ErrNoUpload)
		f.fails("the payer adds a part", f.putPart(payer, "hers/k", id, 2, ""), unix.EACCES)
		f.fails("the owner completes", f.complete("hers/k", id, nil, testPart{1, "part"}), unix.EACCES)
		f.must(f.inUpload(payer, "hers/k", id, (*Upload).Abort))
		sees(alice, 0)
		f.shows("hers")
	}
}
