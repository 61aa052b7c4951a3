package churn

import (
	"path"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/notified"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// watcher is a further host, with a copy of the homes that only inotify keeps up to date.
type watcher struct {
	mount *site.Client
	copy  *notified.Copy
}

// followsChanges says whether a seed has a watcher and the audit. The watcher's stats end the writers'
// buffering and delegations, which the other seeds must still test.
func followsChanges(seed uint64) bool { return seed%3 == 1 }

func (d *director) startWatcher() {
	d.cluster.Admin.Must("capstan audit on --direct /" + homesDir)
	mount := d.cluster.AddObserver("-o inotify,restart,noatime")
	homes, err := notified.NewCopy(path.Join(mount.Mountpoint(), homesDir))
	d.must(err)
	d.watcher = &watcher{mount, homes}
}

// checkWatcher waits until the copy equals its source.
func (d *director) checkWatcher() {
	if d.watcher == nil {
		return
	}
	source := path.Join(d.cluster.Clients[0].Mountpoint(), homesDir)
	d.alone(func() {
		testkit.Await(d.t, "the watcher's copy equals the homes", func() error { return d.watcher.copy.Compare(source) })
	})
}

// stopWatcher also checks that the ranks' numbers of audit records have no hole.
func (d *director) stopWatcher() {
	if d.watcher == nil {
		return
	}
	d.checkWatcher()
	d.must(d.watcher.copy.Close())
	d.watcher.mount.Unmount()
	records := d.cluster.Admin.Must("capstan audit show --direct /")
	if !strings.Contains(records, "audit on") || strings.Contains(records, "has dropped") {
		d.t.Fatalf("the audit log is incomplete:\n%s", records)
	}
	d.logf("%d inotify events, %d audit records", d.watcher.copy.Events(), strings.Count(records, "\n")-1)
	d.watcher = nil
}
