package client_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// These types were released as package client's own, and are now aliases. apidiff cannot follow an
// alias into another package, so this test holds their released shapes.
func TestAliasesKeepTheirReleasedShapes(t *testing.T) {
	keeps[client.Attr, struct {
		wire.Attr
		Ino    wire.Ino
		Blocks uint64
		TTL    time.Duration
	}](t)
	keeps[client.Caller, struct {
		UID, GID, PID    uint32
		Cancel           <-chan struct{}
		Killed           func(uint32) bool
		Thread, Uncached bool
		Request          uint64
		Op               string
		Ino              wire.Ino
		Progress         *mountstate.Progress
		Loan             *client.Loan
	}](t)
	keeps[client.Entry, struct {
		Ino  wire.Ino
		Attr client.Attr
		TTL  time.Duration
	}](t)
	keeps[client.WriteFlags, struct{ Append, FromMmap, Kill, Sync, Cached bool }](t)
	keeps[client.Removal, struct {
		Dir    wire.Ino
		Name   string
		Unused wire.Unused
	}](t)
	keeps[client.Loss, struct {
		Time              time.Time
		Path, What, Cause string
		Bytes             uint64
	}](t)
	keeps[client.LossReport, struct {
		Losses  []client.Loss
		Omitted uint64
	}](t)
	keeps[client.CachePolicy, uint8](t)
	keeps[client.ObjDone, func(uint32, []wire.ObjResult, error)](t)
	keeps[client.Link, interface {
		Send(uint64, wire.Message) error
		Flush()
		Close()
	}](t)
	keeps[client.Receiver, interface {
		Messages([]wire.Message)
		Closed(error)
	}](t)
	keeps[client.Ranks, interface {
		Rank(wire.Rank) (string, wire.Instance, clustermap.RankState)
		Changed() <-chan struct{}
	}](t)
	keeps[client.Objects, interface {
		Submit(wire.ObjectID, []wire.ObjOp, wire.Epoch, client.ObjDone)
		Waiting(func(wire.ObjectID) bool) (wire.PGID, bool)
		Close()
	}](t)
	keeps[client.Notifier, interface {
		Attrs(wire.Ino)
		Pages(wire.Ino)
		Size(wire.Ino, uint64)
		Grows() bool
		Prune(wire.Ino)
	}](t)
	keeps[client.Namer, interface {
		client.Notifier
		Name(wire.Ino, string)
		TookIn([]uint32, time.Duration) []uint32
		Always() bool
	}](t)
	keeps[client.Revalidator, interface {
		Revalidate(wire.Ino, []string, <-chan struct{}) error
		AwaitReply(uint64)
	}](t)
	keeps[client.Pager, interface {
		DropPages(wire.Ino, uint64, uint64)
		Peek(wire.Ino, uint64, int) []byte
		Refresh(wire.Ino, string) error
		Policy() client.CachePolicy
	}](t)
	keeps[client.NameDropper, interface {
		Prunes() bool
		DropNames(wire.Ino) bool
	}](t)
	if got := [...]client.CachePolicy{client.CacheReaders, client.CacheLargeFiles, client.CacheMappable}; got != [...]client.CachePolicy{0, 1, 2} {
		t.Errorf("the cache policies are %v", got)
	}
}

// Their methods.
var (
	_ func(*client.Caller)      = (*client.Caller).Squash
	_ func(*client.Entry) int64 = (*client.Entry).At
	_ func(*client.Loan)        = (*client.Loan).Return
)

// keeps fails unless Now can stand for Released. Only a struct may have grown.
func keeps[Now, Released any](t *testing.T) {
	t.Helper()
	now, released := reflect.TypeFor[Now](), reflect.TypeFor[Released]()
	if now.Kind() != released.Kind() || released.Comparable() && !now.Comparable() {
		t.Errorf("%v was %v", now, released)
		return
	}
	if released.Kind() != reflect.Struct {
		if !now.ConvertibleTo(released) || !released.ConvertibleTo(now) {
			t.Errorf("%v was %v", now, released)
		}
		return
	}
	for want := range released.Fields() {
		if got, ok := now.FieldByName(want.Name); !ok || got.Type != want.Type || got.Anonymous != want.Anonymous {
			t.Errorf("%v has lost its field %s %v", now, want.Name, want.Type)
		}
	}
}
