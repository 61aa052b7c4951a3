package e2e

import (
	"bufio"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/s3/internal/rig"
)

func TestTheDemoServesItsMount(t *testing.T) {
	dir := t.TempDir()
	cmd := cluster.Command("demo", "--dir", dir, "--osds", "1", "--s3", "127.0.0.1:0")
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	must(t, err)
	demo, err := rig.Run(cmd, "")
	must(t, err)
	defer func() { must(t, demo.Stop(syscall.SIGINT)) }()
	printed := map[string]string{}
	words := bufio.NewScanner(out)
	words.Split(bufio.ScanWords)
	for printed["AWS_ENDPOINT_URL"] == "" && words.Scan() {
		name, value, _ := strings.Cut(words.Text(), "=")
		printed[name] = value
	}
	demo.URL = printed["AWS_ENDPOINT_URL"]
	b := bucket{t: t, name: new("demo")}.via(demo, registry.Key{ID: printed["AWS_ACCESS_KEY_ID"], Secret: printed["AWS_SECRET_ACCESS_KEY"]})
	data := randomBytes(t, 3<<20)
	_, err = b.put("k", data)
	must(t, err)
	wantFile(t, filepath.Join(dir, "mnt", "demo", "k"), data)
}
