package client_test

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/client/fakerank"
	"github.com/capstan-fs/capstan/wire"
)

type usageWorld struct {
	t    *testing.T
	rank *fakerank.Rank
	c    *client.Client
}

func inUsageWorld(t *testing.T, test func(w usageWorld)) {
	synctest.Test(t, func(t *testing.T) {
		w := usageWorld{t: t, rank: fakerank.New()}
		var err error
		w.c, err = client.New(t.Context(), client.Config{Cluster: w.rank, Now: func() int64 { return time.Now().UnixNano() }})
		w.must(err)
		defer func() { w.must(w.c.Close(context.Background())) }()
		test(w)
	})
}

func (w usageWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w usageWorld) mkdir(parent wire.Ino, name string) wire.Ino {
	e, err := w.c.Mknod(&client.Caller{}, parent, name, client.Make{Mode: syscall.S_IFDIR | 0o777})
	w.must(err)
	return e.Ino
}

func (w usageWorld) create(dir wire.Ino) *client.File {
	_, f, err := w.c.Create(&client.Caller{}, dir, "f", 0o666, 0, syscall.O_RDWR)
	w.must(err)
	return f
}

func (w usageWorld) write(uid uint32, f *client.File, n int) {
	_, err := w.c.Write(&client.Caller{UID: uid, PID: 100 + uid}, f, make([]byte, n), 0, client.WriteFlags{})
	w.must(err)
}

// ask returns the rows of the client's answer, if it sends one.
func (w usageWorld) ask(first bool) (rows []wire.UsageRow) {
	synctest.Wait()
	before := len(w.rank.Sent())
	w.rank.Tell(&wire.UsageAsk{ForMs: 5000, First: first})
	synctest.Wait()
	for _, m := range w.rank.Sent()[before:] {
		if report, ok := m.(*wire.UsageReport); ok {
			rows = append(rows, report.Rows...)
		}
	}
	return rows
}

func TestUsageIsCountedOnlyWhileARankAsks(t *testing.T) {
	inUsageWorld(t, func(w usageWorld) {
		dir := w.mkdir(wire.RootIno, "d")
		f := w.create(dir)
		w.write(1, f, 1000)
		if rows := w.ask(false); rows != nil {
			w.t.Errorf("before the first ask: %+v", rows)
		}
		w.write(1, f, 10)
		w.write(1, f, 20)
		_, err := w.c.Read(&client.Caller{UID: 2, PID: 102}, f, 900, 500)
		w.must(err)
		want := []wire.UsageRow{{UID: 1, PID: 101, Dir: dir, File: f.Ino(), IOs: 2, WriteBytes: 30},
			{UID: 2, PID: 102, Dir: dir, File: f.Ino(), IOs: 1, ReadBytes: 100}}
		if rows := w.ask(false); !slices.Equal(rows, want) {
			w.t.Errorf("got %+v", rows)
		}
		w.write(1, f, 1)
		if rows := w.ask(true); rows != nil {
			w.t.Errorf("a new watch gets the counts of the last: %+v", rows)
		}
		time.Sleep(6 * time.Second)
		w.write(1, f, 1)
		if rows := w.ask(false); rows != nil {
			w.t.Errorf("after the ask has expired: %+v", rows)
		}
	})
}

func TestAUsageReportIsBoundedAndLosesNothing(t *testing.T) {
	inUsageWorld(t, func(w usageWorld) {
		top := w.mkdir(w.mkdir(wire.RootIno, "scratch"), "job")
		w.ask(true)
		var f *client.File
		for i := range 40 {
			f = w.create(w.mkdir(top, fmt.Sprint("d", i)))
			w.write(1, f, 1)
		}
		for uid := range uint32(100) {
			w.write(2+uid, f, 1)
		}
		rows, bytes := w.ask(false), uint64(0)
		for _, row := range rows {
			bytes += row.WriteBytes
		}
		if len(rows) != wire.MaxUsageRows || bytes != 140 || rows[len(rows)-1].UID != wire.Nobody {
			w.t.Fatalf("%d rows with %d bytes", len(rows), bytes)
		}
		if rest := rows[16]; rest.UID != 1 || rest.Dir != top || !rest.Below || rest.WriteBytes != 24 {
			w.t.Errorf("the directories beyond the limit: %+v", rest)
		}
	})
}

func TestAWaitForCapsIsReportedWhileItLasts(t *testing.T) {
	inUsageWorld(t, func(w usageWorld) {
		f := w.create(wire.RootIno)
		<-w.rank.Revoke(f.Ino(), caps.AnyWrite)
		w.ask(true)
		go w.write(3, f, 7)
		time.Sleep(time.Second)
		if rows := w.ask(false); len(rows) != 1 || rows[0].UID != 3 || rows[0].WaitNs != 1e9 {
			w.t.Errorf("during the wait: %+v", rows)
		}
		time.Sleep(2 * time.Second)
		w.rank.Allow(f.Ino())
		if rows := w.ask(false); len(rows) != 1 || rows[0].WaitNs != 2e9 || rows[0].WriteBytes != 7 {
			w.t.Errorf("after it: %+v", rows)
		}
	})
}
