package integration

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/doctest"
	"github.com/capstan-fs/capstan/internal/testkit"
)

var joinToken = regexp.MustCompile(`capstan1-\S+`)

// guideHost is a host of the install guide with the commands typed on it.
type guideHost struct {
	*harness.Node
	commands []string
}

// followInstallGuide types the guide's commands. It pastes the tokens, and moves absolute paths
// into the host's directory.
func followInstallGuide(t *testing.T, lan *harness.LAN) (hosts []*guideHost) {
	pages, err := doctest.Pages("..")
	if err != nil {
		t.Fatal(err)
	}
	guide := pages[slices.IndexFunc(pages, func(p doctest.Page) bool { return p.Path == "docs/guides/installing.md" })]
	var serverToken, clientToken string
	for _, step := range guide.HostSession() {
		i := slices.IndexFunc(hosts, func(h *guideHost) bool { return h.Name == step.Host })
		if i < 0 {
			i, hosts = len(hosts), append(hosts, &guideHost{Node: lan.Add(step.Host)})
		}
		h := hosts[i]
		command := strings.NewReplacer(" /", " "+h.Dir+"/", "CLIENT_TOKEN", clientToken, "TOKEN", serverToken).Replace(step.Command)
		printsClientToken := command == "capstan auth token --client"
		if !printsClientToken {
			h.commands = append(h.commands, command)
		}
		if len(h.commands) > 2 {
			t.Fatalf("%s needs more than two commands", h.Name)
		}
		output := strings.ReplaceAll(h.Must(command), h.Dir, "")
		if err := step.Check(output, false); err != nil {
			t.Fatalf("%s:%d: %v\n%s", guide.Path, step.Line, err, output)
		}
		if printsClientToken {
			clientToken = joinToken.FindString(output)
		} else if serverToken == "" {
			serverToken = joinToken.FindString(output)
		}
	}
	return hosts
}

func TestInstallGuideSurvivesTheLossOfEachServer(t *testing.T) {
	hosts := followInstallGuide(t, harness.NewLAN(t))
	if len(hosts) != 5 {
		t.Fatalf("the guide has %d hosts, want three servers and two clients", len(hosts))
	}
	servers, writer, reader := hosts[:3], hosts[3], hosts[4]
	files := writtenFiles{}
	files.add(t, writer.Node)
	awaitOutput(t, servers[0].Node, "capstan pool ls", `meta +1 +3 +2 +16 .*\ndata +2 +3 +2 +64 `)
	awaitOutput(t, servers[0].Node, "capstan osd tree", `(?s)(node\d +host.*){3}`)
	for _, server := range servers {
		awaitHealthy(t, server.Node, 3)
		unmountAndWait(t, reader.Node) // so that it has no cache, and must find a monitor
		server.SwitchOff()
		began := time.Now()
		files.add(t, writer.Node)
		t.Logf("without %s, the next write took %v", server.Name, time.Since(began))
		reader.Must(reader.commands[1])
		files.check(t, reader.Node)
		writer, reader = reader, writer
		server.Plug()
		server.Must(server.commands[1])
	}
	awaitHealthy(t, servers[0].Node, 3)
	servers[0].Must("capstan fsck")
}

// writtenFiles holds the content of the files that a test has made durable, by name.
type writtenFiles map[string][]byte

// add writes enough files to reach every OSD.
func (w writtenFiles) add(t *testing.T, h *harness.Node) {
	t.Helper()
	for range 16 {
		name := rand.Text()
		w[name] = bytes.Repeat([]byte(name), 4000)
		f, err := os.Create(filepath.Join(h.Dir, "mnt", name))
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Write(w[name])
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

func (w writtenFiles) check(t *testing.T, h *harness.Node) {
	t.Helper()
	for name, want := range w {
		if got, err := os.ReadFile(filepath.Join(h.Dir, "mnt", name)); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s reads %d bytes of %s, not those written: %v", h.Name, len(got), name, err)
		}
	}
}

// awaitCommand repeats a command until its output is accepted, whatever its exit status.
func awaitCommand(t *testing.T, h *harness.Node, command string, accept func(string) bool) {
	t.Helper()
	testkit.Await(t, h.Name+"# "+command, func() error {
		if out, err := h.Run(command); !accept(out) {
			return fmt.Errorf("it still prints (%v):\n%s", err, out)
		}
		return nil
	})
}

func awaitOutput(t *testing.T, h *harness.Node, command, pattern string) {
	t.Helper()
	awaitCommand(t, h, command, regexp.MustCompile(pattern).MatchString)
}

// awaitHealthy waits for three monitors, an MDS on each server and PGs at rest.
func awaitHealthy(t *testing.T, h *harness.Node, servers int) {
	t.Helper()
	awaitCommand(t, h, "capstan status --json", func(out string) bool {
		var s health.Status
		return json.Unmarshal([]byte(out), &s) == nil && s.Health == "ok" && len(s.Mons) == 3 &&
			len(s.Standbys) == servers-len(s.Ranks) && s.PGs.Filling == 0 && s.Growing == nil
	})
}

// refusedOn runs a command that must fail and say why.
func refusedOn(t *testing.T, h *harness.Node, command, why string) string {
	t.Helper()
	out, err := h.Run(command)
	if err == nil || !strings.Contains(out, why) {
		t.Fatalf("%s# %s: got %v, want a refusal with %q:\n%s", h.Name, command, err, why, out)
	}
	return out
}
