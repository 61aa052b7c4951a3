package integration

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/browser"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// startDashboard returns the address that `capstan dashboard` prints.
func startDashboard(t *testing.T, conf string, args ...string) (url string, stop func()) {
	cmd := exec.Command(harness.Binary(t), append([]string{"dashboard", "--conf", conf, "--listen", "127.0.0.1:0"}, args...)...)
	out, err := cmd.StdoutPipe()
	must(t, err)
	cmd.Stderr = os.Stderr
	stop = keepRunning(t, cmd)
	url, err = bufio.NewReader(out).ReadString('\n')
	must(t, err)
	return strings.TrimSpace(url), stop
}

type dashboardPage struct {
	*browser.Tab
	t *testing.T
}

// await waits until the visible text of the elements that a selector matches has all the words.
func (p dashboardPage) await(selector string, words ...string) {
	p.t.Helper()
	for _, word := range words {
		testkit.Await(p.t, word+" in "+selector, func() error {
			text := p.Eval(fmt.Sprintf(`[...document.querySelectorAll(%q)].filter(e => e.checkVisibility()).map(e => e.textContent)`, selector))
			if !strings.Contains(text, word) {
				return fmt.Errorf("it has %q; problems: %q", text, p.Problems)
			}
			return nil
		})
	}
}

func (p dashboardPage) submit(input, text string) {
	p.Eval(fmt.Sprintf(`(e => { e.value = %q; e.form.requestSubmit() })(document.querySelector(%q))`, text, input))
}

func (p dashboardPage) click(selector, text string) {
	p.Eval(fmt.Sprintf(`[...document.querySelectorAll(%q)].find(e => e.textContent.includes(%q)).click()`, selector, text))
}

// shoot saves the page in several windows, if CAPSTAN_SCREENSHOTS names a directory.
func (p dashboardPage) shoot(name string) {
	dir := os.Getenv("CAPSTAN_SCREENSHOTS")
	if dir == "" {
		return
	}
	for _, w := range []struct {
		width  int
		scheme string
	}{{420, "light"}, {1280, "dark"}, {1280, "light"}} {
		p.Window(w.width, 400, w.scheme)
		time.Sleep(1500 * time.Millisecond)
		height, err := strconv.Atoi(p.Eval("document.documentElement.scrollHeight"))
		must(p.t, err)
		p.Window(w.width, height, w.scheme)
		time.Sleep(500 * time.Millisecond)
		p.Screenshot(filepath.Join(dir, fmt.Sprintf("%s-%d-%s.png", name, w.width, w.scheme)))
	}
}

// One page stays open while a stopped client blocks another, and while a rank, the monitor and the
// dashboard itself stop answering.
func TestDashboardInABrowser(t *testing.T) {
	need(t, "chromium")
	c := harness.Up(t, harness.Args("--ranks", "2", "--revoke-deadline", "120s"))
	a, b := c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")
	mkdirsForAll(t, a, "scratch/"+hostileName, "home")
	must(t, setPin(a+"/scratch", "1"))
	c.Must("quota", "on", a+"/home")
	stopJob := keepRunning(t, scriptOf(1001, b+"/scratch/"+hostileName, `while :; do echo x >"$1/f"; rm "$1/f"; sleep 0.1; done`))
	url, stopDashboard := startDashboard(t, c.Conf())
	origin, token, _ := strings.Cut(url, "#token=")
	p := dashboardPage{browser.Start(t), t}
	p.Window(1280, 900, "light")

	p.Open(origin + "#token=" + strings.ToLower(token))
	p.await("#login, #refused", "The token was refused")
	p.submit("#token", token)
	p.await("#health", "3/3 OSDs up", "rank 1 active")
	p.await("#busiest tr", "1001", "/scratch/"+hostileText)
	p.await(".tile.c1", "/scratch", hostileText)
	p.await("#capacity", "iB of 3 GiB")
	p.await("#servers tr", "1/1")
	p.await("#disks tr", "osd.2", c.Dir+"/osd.2")
	p.await("#pools tr", "meta", "data3 by host")
	p.await("#recovery", "PGs clean")
	c.Must("pool", "set", "data", "ec", "2+1")
	c.Must("config", "set", "ec_after", "1ms")
	storeAt(t, a+"/coded", noise(1, 2<<20), 0)
	p.await("#pools p", "Erasure coding of data is 2+1: 2 MiB encoded, 3 MiB saved", "survives the loss of 1 of the OSDs")
	p.await("#users tr", "root", "/home", "no limit")
	c.Must("snap", "schedule", a+"/home", "--every", "24h", "--keep-last", "1", "--expendable")
	p.await("#schedules tr", "/home", "ago", "ok", "expendable")
	sh(t, a, "mkdir mirrored")
	c.Must("mirror", a+"/mirrored", a+"/standby")
	p.await("#mirrors tr", "/standby", "target", "ok")
	refuses(t, c, nil, "osd", "out", hostileName)
	p.await("#events tr", "active on mds.", "osd out "+strings.TrimSuffix(hostileText, `\xff`)) // a command is JSON
	p.click("#busiest button", "Directories")
	p.await("#busiest th:first-child", "Directory")
	p.click("#busiest td button", "<img")
	p.await("#inode", "/scratch/"+hostileText, "rank 1", "ifile")
	if got := p.Eval(`[document.images.length, /[\p{Cc}\p{Bidi_Control}]/u.test(document.querySelector("#busiest").textContent), location.href]`); got != "1,false,"+origin {
		t.Errorf("images, control characters and address: %s", got)
	}
	p.Window(360, 700, "dark")
	testkit.Await(t, "the page fits a narrow window", func() bool { return p.Eval("document.documentElement.scrollWidth <= innerWidth") == "true" })
	p.Window(1280, 900, "light")
	p.submit("#path", "/no/such")
	p.await("#inode", "no such name")
	p.shoot("names")
	checkRowsStayInPlace(p)
	stopJob()

	must(t, os.WriteFile(a+"/home/f", nil, 0o644))
	holder(t, a+"/home/f")
	p.submit("#path", "/home/f")
	p.await(".node.live", "excl")
	resume := pauseProcess(t, mountProcessOf(t, c, a))
	blocked(t, "cat", b+"/home/f")
	p.await(".node.left", "excl")
	p.await("#inode tr", a)
	p.await("#waits", "must give back", a, "/home/f (ino 0x")
	p.shoot("waits")
	resume()

	var rank1 string
	for _, m := range regexp.MustCompile(`rank 1 .*(mds\.\w+)`).FindAllStringSubmatch(c.Must("fs", "subtrees"), 1) {
		rank1 = m[1]
	}
	c.Kill(rank1)
	p.await("#subtrees", "rank 1: does not answer")
	p.await(".tile.silent", "/scratch")
	p.await("#busiest", "rank 1 ")
	p.await("#health .warning", "rank 1")
	p.await("#health .advice code", "capstan")
	p.await("#waits", "mds rank 1 has no daemon")
	p.shoot("rank")
	checkAThousandDisks(p)
	if os.Getenv("CAPSTAN_REAL") != "" { // a tool waits 10 s for monitors
		c.Kill("mon.a")
		p.await("#summary, #health", "No answer", "no monitor answers")
		p.shoot("monitors")
	}
	stopDashboard()
	p.await("#banner, #summary", "capstan dashboard does not answer", "Disconnected")
	p.shoot("gone")
	c.Start()

	for _, request := range p.Requests {
		if !strings.HasPrefix(request, origin) || strings.Contains(request, token) {
			t.Errorf("the page has asked for %s", request)
		}
	}
	if len(p.Problems) > 0 || len(p.Requests) == 0 {
		t.Errorf("%d requests; problems: %q", len(p.Requests), p.Problems)
	}
}

// checkRowsStayInPlace replaces the busiest users in the page's answers.
func checkRowsStayInPlace(p dashboardPage) {
	p.click("#busiest button", "Users")
	p.Eval(`window.loads = {}, window.realFetch = fetch, window.fetch = async (url, options) => {
		const response = await realFetch(url, options);
		if (url !== "api/state") return response;
		const state = await response.json();
		state.top.value.tables.find((t) => t.by === "user").rows = Object.entries(loads).map(([user, ops_per_s]) =>
			({ user, uid: user.charCodeAt(0), ops_per_s, read_bytes_per_s: 0, write_bytes_per_s: 0, lock_waiting: 0, by_op: {} }));
		return Response.json(state);
	}`)
	for _, step := range []struct{ loads, figure, want string }{
		{"ann: 121, bob: 100", "(unknown)121", "ann,bob"},
		{"cy: 142, bob: 130, ann: 100", "(unknown)142", "ann,bob,cy"},
		{"cy: 903, bob: 130, ann: 100", "(unknown)903", "cy,ann,bob"},
	} {
		p.Eval("window.loads = {" + step.loads + "}")
		p.await("#busiest tr", step.figure)
		if got := p.Eval(`[...document.querySelectorAll("#busiest td:first-child")].map(e => e.textContent)`); got != step.want {
			p.t.Errorf("with %s, the rows are %s", step.loads, got)
		}
	}
	if p.Eval(`["#busiest", "#waits"].every(id => document.querySelector(id).offsetTop < document.querySelector("#ops").offsetTop)`) != "true" {
		p.t.Error("the busiest users and the waits are not above the charts")
	}
	p.Eval(`window.fetch = realFetch`)
}

// checkAThousandDisks multiplies the hardware in the page's answers.
func checkAThousandDisks(p dashboardPage) {
	p.Eval(`window.realFetch = fetch, window.fetch = async (url, options) => {
		const response = await realFetch(url, options);
		if (url !== "api/state") return response;
		const state = await response.json(), many = (n, row) => Array.from({ length: n }, (_, i) => row(i));
		state.storage.value.disks = many(1000, (id) => ({ id, host: "node" + (id >> 3), device: "/dev/nvme" + id % 8 + "n1", class: "ssd",
			up: id > 1, used: 7e12 - id * 4e9, total: 8e12, pgs: 100 }));
		state.storage.value.servers = many(125, (i) => ({ name: "node" + i, rack: "r" + (i >> 4), osds: 8, osds_up: i ? 8 : 6, used: 5e13, total: 64e12,
			daemons: i < 3 ? [{ role: "monitor", ok: true }, { role: "rank " + i, ok: true }] : null }));
		state.status.value.recovery = { pgs: 200, objects: 3e6, missing: 1e6, objects_per_second: 500, eta_seconds: 2000 };
		return Response.json(state);
	}`)
	p.await("#disks", "osd.0down", "900 more")
	p.await("#servers", "6/8", "25 more")
	p.await("#recovery", "33 min to go")
	p.shoot("large")
	if got := p.Eval(`document.querySelectorAll("main *").length < 5000 && document.querySelector("#disks").offsetHeight < 400`); got != "true" {
		p.t.Error("the page grows with the number of disks")
	}
	p.click("#servers button", "node12")
	if got := p.Eval(`[...document.querySelectorAll("#disks td:first-child")].map(e => e.textContent)`); !strings.HasPrefix(got, "osd.96,") || strings.Count(got, "osd") != 8 {
		p.t.Errorf("node12 has %s", got)
	}
	p.Eval(`(e => { e.value = "osd.999"; e.dispatchEvent(new Event("input")) })(document.querySelector("#search"))`)
	p.await("#disks", "node124")
	p.Eval(`window.fetch = realFetch, document.querySelector("#search").value = ""`)
}

// pauseProcess stops a process until resume is called or the test ends.
func pauseProcess(t *testing.T, pid int) (resume func()) {
	sigstop(t, pid)
	resume = func() { must(t, syscall.Kill(pid, syscall.SIGCONT)) }
	t.Cleanup(resume)
	return resume
}

func mountProcessOf(t *testing.T, c *harness.Cluster, mnt string) int {
	m := regexp.MustCompile(":" + regexp.QuoteMeta(mnt) + ` +(\d+)`).FindStringSubmatch(c.Must("sessions"))
	if m == nil {
		t.Fatalf("%s has no session", mnt)
	}
	pid, err := strconv.Atoi(m[1])
	must(t, err)
	return pid
}

// awaitState asks a dashboard for its state until that has the text.
func awaitState(t *testing.T, client *http.Client, origin, token, text string) {
	t.Helper()
	testkit.Await(t, "the state has "+text, func() bool {
		request, err := http.NewRequest(http.MethodGet, origin+"api/state", nil)
		must(t, err)
		request.Header.Set("Authorization", "Bearer "+token)
		response, err := client.Do(request)
		must(t, err)
		body, err := io.ReadAll(response.Body)
		must(t, err)
		must(t, response.Body.Close())
		return strings.Contains(string(body), text)
	})
}

// The dashboard serves over TLS from another host's configuration, and starts before its cluster.
func TestDashboardOverTLS(t *testing.T) {
	need(t, "openssl")
	c := harness.Up(t, harness.Secure(), harness.Args("--ranks", "1"))
	dir := t.TempDir()
	sh(t, dir, `openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -keyout key -out cert 2>/dev/null`)
	c.Must("auth", "create", "viewer", "--role", "admin", "--out", dir+"/admin.conf")
	c.Kill("mon.a")
	url, _ := startDashboard(t, dir+"/admin.conf", "--tls-cert", dir+"/cert", "--tls-key", dir+"/key", "--token-file", dir+"/token")
	c.Start()
	token, err := os.ReadFile(dir + "/token")
	must(t, err)
	cert, err := os.ReadFile(dir + "/cert")
	must(t, err)
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(cert) || !strings.HasPrefix(url, "https://127.0.0.1:") || strings.Contains(url, "#") {
		t.Fatalf("the address is %s", url)
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	awaitState(t, client, url, strings.TrimSpace(string(token)), `"tiles":[{"path":"/"`)
}

func TestDemoServesADashboard(t *testing.T) {
	harness.NeedMount(t)
	d := startDemo(t, leash.Dir(t, "capstan-demo"))
	m := regexp.MustCompile(`dashboard +(http://127\.0\.0\.1:\d+/)#token=(\w+)`).FindStringSubmatch(d.said())
	if m == nil {
		t.Fatalf("no address in:\n%s", d.said())
	}
	awaitState(t, http.DefaultClient, m[1], m[2], `"traffic":[{`)
	d.stop(t)
}
