package conf

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestUpdateKeepsTheRestOfTheFile(t *testing.T) {
	c := Default()
	c.Path, c.MonAddrs = filepath.Join(t.TempDir(), "conf"), []string{"a:1", "b:1"}
	before := "# mine\nmon_addrs = [\n  \"[::1]:1\",\n] # first\nosds = 3"
	if err := errors.Join(os.WriteFile(c.Path, []byte(before), 0o600), c.Update("mon_addrs"), c.Update("osd_size")); err != nil {
		t.Fatal(err)
	}
	want := "# mine\nmon_addrs = [\"a:1\", \"b:1\"] # first\nosds = 3\nosd_size = \"1GiB\"\n"
	if got, err := os.ReadFile(c.Path); err != nil || string(got) != want {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}
}
