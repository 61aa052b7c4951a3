package accounts

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// service puts a getent first in PATH, and returns a function that counts its calls.
func service(t *testing.T, script string) (calls func() int) {
	dir := t.TempDir()
	log := filepath.Join(dir, "calls")
	text := fmt.Sprintf("#!/bin/sh\necho >>%s\nshift\n%s\n", log, script)
	for path, content := range map[string]string{log: "", filepath.Join(dir, "getent"): text} {
		if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir)
	return func() int {
		lines, err := os.ReadFile(log)
		if err != nil {
			t.Fatal(err)
		}
		return len(lines)
	}
}

const ldap = `status=0
for key; do
	case $key in
	dora | DORA | 72007) echo dora:x:72007:100::/home/dora:/bin/sh ;;
	u7*) echo "$key:x:${key#u}:100::/:" ;;
	*) status=2 ;;
	esac
done
exit $status`

func TestNamesComeFromTheFilesAndThenFromTheService(t *testing.T) {
	calls := service(t, ldap)
	users := Users()
	for name, want := range map[string]uint32{"root": 0, "dora": 72007, "DORA": 72007, "012": 12, "+5": 5} {
		if id, err := users.ID(name); id != want || err != nil {
			t.Errorf("%q gives %d and %v, want %d", name, id, err, want)
		}
	}
	for _, name := range []string{"nemo", "", "--help", "4294967296", "-1", "a:b"} {
		if _, err := users.ID(name); err == nil || !strings.Contains(err.Error(), "unknown user") {
			t.Errorf("%q gives %v", name, err)
		}
	}
	for range 2 {
		if got := users.Name(0) + " " + users.Name(72007) + " " + users.Name(72008); got != "root dora 72008" {
			t.Errorf("the names are %q", got)
		}
	}
	if got := calls(); got != 5 {
		t.Errorf("getent ran %d times, for three names and two numbers", got)
	}
}

func TestManyNamesCostFewCalls(t *testing.T) {
	calls := service(t, ldap)
	names := []string{"DORA"}
	for i := range 2*keysPerCall - 1 {
		names = append(names, fmt.Sprint("u", 70000+i))
	}
	users := Users()
	users.Preload(names)
	for _, name := range names {
		if _, err := users.ID(name); err != nil {
			t.Fatal(err)
		}
	}
	if got := calls(); got != 3 {
		t.Errorf("getent ran %d times, for two batches and another spelling", got)
	}
}

func TestAFailingServiceIsNotTakenForAnUnknownName(t *testing.T) {
	calls := service(t, "exit 1")
	groups := Groups()
	if _, err := groups.ID("physics"); err == nil || !strings.Contains(err.Error(), "`getent group`: exit status 1") {
		t.Errorf("the error is %v", err)
	}
	if got := groups.Name(72007); got != "72007" || calls() != 1 {
		t.Errorf("the name is %q, after %d calls", got, calls())
	}
}
