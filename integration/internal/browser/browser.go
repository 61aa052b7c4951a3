// Package browser drives one tab of a headless Chromium for tests. It speaks the DevTools protocol
// over a pipe, which needs no driver and no port.
package browser

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// Tab is the browser's tab.
type Tab struct {
	// Requests are the URLs that its pages have asked for.
	Requests []string
	// Problems are uncaught exceptions and violations of the content security policy.
	Problems []string

	t       testing.TB
	to      *os.File
	from    *os.File
	replies *bufio.Reader
	lastID  int
	session string
}

// Params are the parameters of a DevTools method.
type Params map[string]any

// Start starts a browser that ends with the test. It can resolve no host name.
func Start(t testing.TB) *Tab {
	t.Helper()
	b, home := &Tab{t: t}, leash.Dir(t, "chromium")
	cmd := exec.Command(harness.Need(t, "chromium"), "--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--remote-debugging-pipe", "--user-data-dir="+home)
	if os.Geteuid() == 0 { // it does not start as root otherwise
		cmd.Args = append(cmd.Args, "--no-sandbox")
	}
	commands, to, err := os.Pipe()
	b.must(err)
	from, replies, err := os.Pipe()
	b.must(err)
	b.to, b.from, b.replies = to, from, bufio.NewReader(from)
	cmd.Env, cmd.ExtraFiles = append(os.Environ(), "HOME="+home), []*os.File{commands, replies}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var log bytes.Buffer
	cmd.Stderr, cmd.WaitDelay = &log, 10*time.Second // Wait so outlasts the crash handlers, which leave the group
	b.must(errors.Join(cmd.Start(), commands.Close(), replies.Close()))
	t.Cleanup(func() {
		b.must(errors.Join(syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL), to.Close(), from.Close()))
		if err := cmd.Wait(); cmd.ProcessState == nil || t.Failed() {
			t.Errorf("chromium: %v; its log ends with:\n%s", err, log.Bytes()[max(0, log.Len()-2000):])
		}
	})
	var opened struct{ TargetID, SessionID string }
	b.must(json.Unmarshal(b.Call("Target.createTarget", Params{"url": "about:blank"}), &opened))
	b.must(json.Unmarshal(b.Call("Target.attachToTarget", Params{"targetId": opened.TargetID, "flatten": true}), &opened))
	b.session = opened.SessionID
	for _, domain := range []string{"Runtime", "Log", "Network"} {
		b.Call(domain+".enable", Params{})
	}
	return b
}

func (b *Tab) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatalf("chromium: %v", err)
	}
}

type message struct {
	ID        int             `json:"id"`
	SessionID string          `json:"sessionId,omitempty"`
	Method    string          `json:"method"`
	Params    json.RawMessage `json:"params"`
	Result    json.RawMessage `json:"result,omitempty"`
	Error     json.RawMessage `json:"error,omitempty"`
}

// Call runs a DevTools method and returns its result.
func (b *Tab) Call(method string, params Params) json.RawMessage {
	b.t.Helper()
	b.lastID++
	encoded, err := json.Marshal(params)
	b.must(err)
	command, err := json.Marshal(message{ID: b.lastID, SessionID: b.session, Method: method, Params: encoded})
	b.must(err)
	_, err = b.to.Write(append(command, 0))
	b.must(errors.Join(err, b.from.SetReadDeadline(time.Now().Add(testkit.TimeLeft(b.t)))))
	for {
		text, err := b.replies.ReadBytes(0)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			leash.Timeoutf(b.t, "chromium does not answer %s", method)
		}
		b.must(err)
		var m message
		b.must(json.Unmarshal(text[:len(text)-1], &m))
		switch {
		case m.ID != b.lastID:
			b.event(m)
		case m.Error != nil:
			b.t.Fatalf("chromium: %s: %s", method, m.Error)
		default:
			return m.Result
		}
	}
}

func (b *Tab) event(m message) {
	var params struct {
		Request struct{ URL string }
		Entry   struct{ Source, Text string }
	}
	switch m.Method {
	case "Runtime.exceptionThrown":
		b.Problems = append(b.Problems, string(m.Params))
	case "Network.requestWillBeSent":
		b.must(json.Unmarshal(m.Params, &params))
		b.Requests = append(b.Requests, params.Request.URL)
	case "Log.entryAdded":
		b.must(json.Unmarshal(m.Params, &params))
		if params.Entry.Source == "security" {
			b.Problems = append(b.Problems, params.Entry.Text)
		}
	}
}

// Open loads a page.
func (b *Tab) Open(url string) {
	b.t.Helper()
	b.Call("Page.navigate", Params{"url": url})
}

// Eval returns the value of a JavaScript expression as a string.
func (b *Tab) Eval(expression string) string {
	b.t.Helper()
	var reply struct {
		Result           struct{ Value string }
		ExceptionDetails json.RawMessage
	}
	b.must(json.Unmarshal(b.Call("Runtime.evaluate", Params{"expression": "String(" + expression + ")"}), &reply))
	if reply.ExceptionDetails != nil {
		b.t.Fatalf("%s: %s", expression, reply.ExceptionDetails)
	}
	return reply.Result.Value
}

// Window sets the size of the window and its colour scheme, light or dark.
func (b *Tab) Window(width, height int, scheme string) {
	b.t.Helper()
	b.Call("Emulation.setDeviceMetricsOverride", Params{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false})
	b.Call("Emulation.setEmulatedMedia", Params{"features": []Params{{"name": "prefers-color-scheme", "value": scheme}}})
}

// Screenshot saves the window as a PNG file.
func (b *Tab) Screenshot(file string) {
	b.t.Helper()
	var shot struct{ Data []byte }
	b.must(json.Unmarshal(b.Call("Page.captureScreenshot", Params{}), &shot))
	b.must(os.WriteFile(file, shot.Data, 0o644))
}
