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

func TestASlowServiceIsAskedForFewerNamesAtATime(t *testing.T) {
	service(t, ldap)
	var names []string
	for i := range 300 {
		names = append(names, fmt.Sprint("u", 70000+i))
	}
	for inTime, wantTimeouts := range map[int]int{200: 1, 0: 3} {
		users, timeouts := Users(), 0
		users.ask = func(database string, keys []string) ([]account, error) {
			if len(keys) > inTime {
				timeouts++
				return nil, errSlow
			}
			return getent(database, keys)
		}
		users.Preload(names)
		if _, err := users.ID(names[299]); (err == nil) != (inTime > 0) || timeouts != wantTimeouts {
			t.Errorf("with %d names in time: %v after %d timeouts", inTime, err, timeouts)
		}
	}
}

func TestALoginOfDigitsIsNotTakenForAUID(t *testing.T) {
	service(t, ldap)
	const id = "#!/bin/sh\ncase $2 in 4711234 | 2004) echo 2004 ;; *) exit 1 ;; esac"
	if err := os.WriteFile(filepath.Join(os.Getenv("PATH"), "id"), []byte(id), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := Users().ID("4711234"); err == nil || !strings.Contains(err.Error(), "write +2004 for that one, or +4711234") {
		t.Errorf("the login gives %v", err)
	}
	for text, want := range map[string]uint32{"+4711234": 4711234, "2004": 2004, "2005": 2005} {
		if got, err := Users().ID(text); got != want || err != nil {
			t.Errorf("%s gives %d, %v", text, got, err)
		}
	}
}
