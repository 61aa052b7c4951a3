package fuse

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestTimeAndLabelOptions(t *testing.T) {
	const label = `context="system_u:object_r:container_file_t:s0:c1,c2"`
	o, err := parseOptions([]string{"noatime," + label + ",relatime,norelatime,lazytime"})
	if err != nil || !slices.Equal(o.labels, []string{label}) || o.flags&(atimeModes|unix.MS_LAZYTIME) != unix.MS_LAZYTIME {
		t.Errorf("%+v, %v", o, err)
	}
	for _, bad := range []string{"context=", `context="a,ro`} {
		if CheckOptions(bad) == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

func TestRemountRefusesOtherDirectories(t *testing.T) {
	if err := Remount(t.TempDir(), "ro"); err == nil || !strings.Contains(err.Error(), "not a Capstan mount") {
		t.Errorf("got %v", err)
	}
}
