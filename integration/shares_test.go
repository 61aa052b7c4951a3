package integration

import (
	"os"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/browser"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestDashboardShowsVolumesAndBuckets(t *testing.T) {
	need(t, "chromium")
	c := harness.Up(t, harness.Secure())
	m := c.Mount()
	name, shown := strings.TrimSuffix(hostileName, "\xff"), strings.TrimSuffix(hostileText, `\xff`) // a path must be UTF-8
	mkdirsForAll(t, m, name, "proj")
	c.Must("volume", "create", "web", "--size", "1GiB")
	c.Must("volume", "adopt", "dataset", "/"+name)
	c.Must("s3", "bucket", "add", "fine", "/proj")
	c.Must("s3", "bucket", "add", "results", "/"+name)
	must(t, os.Rename(m+"/"+name, m+"/moved"))
	refuses(t, c, []string{"VOLUME_UNUSABLE", "adopted volume dataset", "BUCKET_UNUSABLE", "bucket results"}, "health")

	url, _ := startDashboard(t, c.Conf())
	p := dashboardPage{browser.Start(t), t}
	p.Window(1280, 900, "light")
	p.Open(url)
	p.await("#shares", "2 volumes", "2 buckets", "No S3 gateway is running")
	p.await("#shares tr:nth-child(2)", "results", "/"+shown, "its directory is gone")
	p.await("#shares tr:nth-child(3)", "fine", "/proj", "ok")
	p.await("#health .warning", "adopted volume dataset", "bucket results")
	got := p.Eval(`[document.images.length, /[\p{Cc}\p{Bidi_Control}]/u.test(document.querySelector("#shares").textContent)]`)
	if got != "1,false" || len(p.Problems) > 0 {
		t.Errorf("images and control characters: %s; problems: %q", got, p.Problems)
	}
	p.shoot("shares")
	p.Window(360, 700, "dark")
	testkit.Await(t, "the page fits a narrow window", func() bool { return p.Eval("document.documentElement.scrollWidth <= innerWidth") == "true" })
}
