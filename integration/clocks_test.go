package integration

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/scratch"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

func TestPurgeIgnoresTheCallersClock(t *testing.T) {
	c := harness.Up(t, harness.Open(), harness.Args("--osds", "1")) // certificates need a right clock
	config, err := conf.Load(c.Conf())
	must(t, err)
	mnt := c.Mount()
	must(t, durable(mnt, "new", []byte("x")))
	const day = 24 * time.Hour
	began := time.Now().Round(0)
	purge, out := scratch.Purge{Apply: true, Jobs: 1}, &strings.Builder{}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(began.Add(20 * day)))
		env, err := connect.ToolEnv(config)
		must(t, err)
		printer := scratch.Printer{Out: out, Progress: t.Log}
		must(t, printer.Run(t.Context(), env, &purge, scratch.Tree{Path: "/"}, 10*day))
	})
	if now := purge.Since.Add(10 * day); now.Before(began) || now.After(time.Now()) {
		t.Errorf("the cut-off is %v, at %v", purge.Since, began)
	}
	if _, err := os.Stat(mnt + "/new"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestHealthNamesAMountWithAWrongClock(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--osds", "1"))
	c.Mount()
	h := holdKey(t, createKey(c, "late"))
	rank, err := msgr.DialCaller(t.Context(), h.net, h.addrs["mds"], h.self, nil)
	must(t, err)
	defer rank.Close()
	must(t, rank.Conn().SendNow(0, &wire.SessionOpen{Instance: h.self.Instance, Host: "late:/mnt"}))

	var report string
	testkit.Await(t, "a warning", func() bool {
		must(t, rank.Conn().SendNow(0, &wire.Renew{Seq: 1, ClockSkewMs: -3600_000}))
		report, err = c.Run("health")
		return err != nil && strings.Contains(report, "the clock of late:/mnt is 1h behind that of mon.a")
	})
	if strings.Count(report, "CLOCK_SKEW") != 1 {
		t.Errorf("only one clock is wrong:\n%s", report)
	}
	must(t, rank.Conn().SendNow(0, &wire.SessionClose{}))
}
