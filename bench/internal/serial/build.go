package serial

import (
	"embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

//go:embed probe
var probe embed.FS

// edits hook the probe into the standard library: pairs of old and new text, by file.
var edits = map[string][][2]string{
	"runtime/runtime2.go": {
		{"\tvalgrindStackID uintptr\n", "\tvalgrindStackID uintptr\n\tserial serialGoroutine\n"},
		{"\tself mWeakPointer\n", "\tself mWeakPointer\n\tserial serialThread\n"},
	},
	"runtime/proc.go": {
		{"func execute(gp *g, inheritTime bool) {\n", "func execute(gp *g, inheritTime bool) {\n\tserialSwitch(getg().m)\n"},
		{"func dropg() {\n", "func dropg() {\n\tserialSwitch(getg().m)\n"},
	},
	"sync/mutex.go": {
		{"\tmu isync.Mutex\n", "\tmu isync.Mutex\n\tserial serialMutex\n"},
		{"(m *Mutex) Lock()", "(m *Mutex) plainLock()"},
		{"(m *Mutex) TryLock()", "(m *Mutex) plainTryLock()"},
		{"(m *Mutex) Unlock()", "(m *Mutex) plainUnlock()"},
	},
	"sync/rwmutex.go": {
		{"import (\n", "import (\n\t\"internal/runtime/sys\"\n"},
		{"\trw.w.Lock()\n", "\trw.w.lockAt(sys.GetCallerPC())\n"},
	},
	"sync/waitgroup.go": {{"\t\tf()\n", "\t\tserialRuns(f)\n\t\tf()\n"}},
}

// build compiles the capstan of a source tree with the probe, as dir/capstan. It changes no file
// of the tree or of the toolchain.
func build(tree, dir string) (binary string, err error) {
	out, err := exec.Command("go", "-C", tree, "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("find the Go toolchain of %s: %w", tree, err)
	}
	files, err := overlayFiles(filepath.Join(strings.TrimSpace(string(out)), "src"), tree)
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for name, text := range files {
		replace[name] = filepath.Join(dir, fmt.Sprintf("overlay%d.go", len(replace)))
		if err := os.WriteFile(replace[name], []byte(text), 0o644); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "capstan")
	if err := os.WriteFile(overlay, list, 0o644); err != nil {
		return "", err
	}
	return binary, rig.Do("go", "-C", tree, "build", "-buildvcs=false", "-overlay", overlay, "-o", binary, "./cmd/capstan")
}

// overlayFiles returns the text of each added or changed file. std is the standard library's source.
func overlayFiles(std, tree string) (map[string]string, error) {
	files := map[string]string{}
	for name, dir := range map[string]string{"runtime": std + "/runtime", "sync": std + "/sync", "main": tree + "/cmd/capstan"} {
		b, err := probe.ReadFile("probe/" + name + ".go.txt")
		if err != nil {
			return nil, err
		}
		files[dir+"/serialprobe.go"] = string(b)
	}
	files[std+"/runtime/serialprobe.go"] += fmt.Sprintf("\nconst serialClockGettime = %d\n", unix.SYS_CLOCK_GETTIME)
	for name, pairs := range edits {
		b, err := os.ReadFile(filepath.Join(std, name))
		if err != nil {
			return nil, err
		}
		text := string(b)
		for _, p := range pairs {
			if n := strings.Count(text, p[0]); n != 1 {
				return nil, fmt.Errorf("the probe does not fit %s: %s has %q %d times", runtime.Version(), name, p[0], n)
			}
			text = strings.Replace(text, p[0], p[1], 1)
		}
		files[filepath.Join(std, name)] = text
	}
	return files, nil
}
