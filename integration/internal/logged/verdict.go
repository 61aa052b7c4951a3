package logged

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/logged/model"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/sys"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// eventDelay bounds the wait for the events about a dead mount, once its files can be read.
const eventDelay = time.Minute

// judge compares the logs with the files. The programs must have closed their files.
func (t *trial) judge() {
	if t.reporter == model.Mount {
		t.syncAsRoot()
	}
	files := t.readFolders()
	deadline := time.Now().Add(eventDelay)
	var total model.Verdict
	var broken error
	testkit.Await(t.test, "the events that name the losses", func() error {
		total, broken = t.judgeFolders(files)
		if t.reporter == model.Mount || time.Now().After(deadline) {
			return nil
		}
		return broken
	})
	t.note("%d changes vouched for, %d reads of listed losses", total.Vouched, total.Listed)
	t.must(broken)
}

// syncAsRoot lets the mount store what it still has. It may fail only if something is listed.
func (t *trial) syncAsRoot() {
	err := t.guest.Sync()
	for _, f := range t.folders {
		f.add(model.Call{Op: model.SyncAll, Path: f.path, Err: err})
	}
	if err != nil && len(t.guest.Losses()) == 0 {
		t.must(fmt.Errorf("nothing is listed as lost, but: %w", err))
	}
}

// readFolders returns the files of each folder, as the other host reads them.
func (t *trial) readFolders() []map[string][]byte {
	files := make([]map[string][]byte, len(t.folders))
	errs := make([]error, len(t.folders))
	for i, f := range t.folders {
		// A squashed root could not read a private file, such as one that gzip has not finished.
		reader := t.startAgent(t.other, site.Identity{User: f.calls[0].User})
		files[i] = map[string][]byte{}
		t.running.Go(func() { errs[i] = readTree(reader, f.path, files[i]) })
	}
	t.wait()
	t.must(errors.Join(errs...))
	return files
}

func readTree(a *site.Agent, dir string, files map[string][]byte) error {
	list, err := a.Call(sys.Call{Verb: sys.List, Path: dir})
	if err != nil {
		return err
	}
	for _, name := range list.Names {
		path := dir + "/" + name
		data, err := readFile(a, path)
		if errors.Is(err, unix.EISDIR) {
			err = readTree(a, path, files)
		} else {
			files[path] = data
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) judgeFolders(files []map[string][]byte) (total model.Verdict, broken error) {
	paths, lines := t.listedLosses()
	for i, f := range t.folders {
		v := model.Judge(f.calls, model.Outcome{Files: files[i], Listed: paths, Reporter: t.reporter, Returned: t.returned})
		total.Vouched += v.Vouched
		total.Listed += v.Listed
		broken = errors.Join(broken, f.explain(v.Findings))
	}
	if broken != nil {
		broken = fmt.Errorf("%w\nlisted as lost:\n\t%s", broken, strings.Join(lines, "\n\t"))
	}
	return total, broken
}

// listedLosses returns the paths from the top of the mount, and a line about each.
func (t *trial) listedLosses() (paths, lines []string) {
	if t.reporter != model.Mount {
		return t.namedInEvents()
	}
	for _, l := range t.guest.Losses() {
		lines = append(lines, fmt.Sprintf("%s of %s: %s", l.What, l.Path, l.Cause))
		if l.What != "locks" && l.What != "snapshot" { // with these, the file has all its changes
			paths = append(paths, strings.TrimPrefix(l.Path, "/"))
		}
	}
	return paths, lines
}

func (t *trial) namedInEvents() (paths, lines []string) {
	since := time.Since(t.began).Round(time.Second) + time.Minute
	var answer eventlog.Answer
	out := t.Cluster.Admin.Must(fmt.Sprintf("capstan events --json --kind client --since %.0fs", since.Seconds()))
	t.must(json.Unmarshal([]byte(out), &answer))
	named := regexp.MustCompile(`was changing "` + t.Cluster.Mounts.Root() + `/(` + t.dir + `[^"]*)"`)
	var text strings.Builder
	overflowed := false
	for _, e := range answer.Events {
		fmt.Fprintln(&text, e.Text)
		overflowed = overflowed || strings.Contains(e.Text, "further files are named only in the log")
	}
	if overflowed {
		for _, server := range t.Cluster.Servers {
			text.WriteString(strings.ReplaceAll(server.Log(), `\"`, `"`))
		}
	}
	for _, match := range named.FindAllStringSubmatch(text.String(), -1) {
		paths = append(paths, match[1])
		lines = append(lines, match[0])
	}
	return paths, lines
}

// explain lists the findings, and for the first few the calls that concern them.
func (f *folder) explain(findings []model.Finding) error {
	const explained = 2
	if len(findings) == 0 {
		return nil
	}
	var text strings.Builder
	for i, finding := range findings {
		fmt.Fprintln(&text, finding)
		if i < explained {
			text.WriteString(f.callsOn(finding.Path))
		}
	}
	return errors.New(text.String())
}

// callsOn prints the calls on a path, on what it was renamed or copied from or to, and on the folder.
func (f *folder) callsOn(path string) string {
	related := []string{path, f.path}
	for _, c := range f.calls {
		if c.Path == path || c.To == path || c.CopyOf == path {
			related = append(related, c.Path, c.To)
		}
	}
	var text strings.Builder
	for i, c := range f.calls {
		if slices.Contains(related, c.Path) {
			fmt.Fprintf(&text, "\t%d: %s\n", i, strings.ReplaceAll(c.String(), f.path, "."))
		}
	}
	return text.String()
}
