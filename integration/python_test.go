package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

// unittest runs modules of python/tests on a local directory, and then on a mount.
func unittest(t *testing.T, python, modules string) {
	t.Helper()
	c := harness.Up(t)
	script := `export PYTHONDONTWRITEBYTECODE=1 CAPSTAN_TEST_MOUNT=$1 CAPSTAN_BIN=$2 CAPSTAN_CONF=$3; ` + python + ` -m unittest -v ` + modules
	t.Log(sh(t, "../python/tests", script, "", "", ""))
	out := sh(t, "../python/tests", script, c.Mount("-o", "batch"), harness.Binary(t), c.Conf())
	t.Log(out)
	if strings.Contains(out, "skipped") {
		t.Error("tests were skipped on the mount")
	}
}

func TestPythonPackage(t *testing.T) {
	unittest(t, "PYTHONPATH=../src "+harness.Need(t, "python3"), "test_read")
	example, err := os.ReadFile("../python/examples/train.py")
	must(t, err)
	if listing(t, "docs/guides/training.md", "A complete example", "python") != string(example) {
		t.Error("the guide's example differs from python/examples/train.py")
	}
}

// It installs from a git URL and then from a wheel, without an index, and tests what is installed.
func TestPythonWithPyTorch(t *testing.T) {
	python := os.Getenv("CAPSTAN_PYTHON")
	if python == "" {
		t.Skip("make python-test")
	}
	source, err := filepath.Abs("../python")
	must(t, err)
	dir := t.TempDir()
	sh(t, dir, `git init -q repo; cp -r "$2" repo/python; git -C repo add .; git -C repo commit -qm source
		"$1" -m venv --system-site-packages env
		export PIP_CONFIG_FILE=/dev/null PIP_NO_INDEX=1 PIP_FIND_LINKS=/usr/share/python-wheels
		env/bin/pip install "git+file://$PWD/repo#subdirectory=python"
		env/bin/python -c 'import capstan; assert capstan.read_many("repo", ["python/README.md"])[0]'
		env/bin/pip uninstall -y capstan-fs
		env/bin/pip wheel --wheel-dir dist ./repo/python
		env/bin/pip install dist/capstan_fs-"$(cat "$2"/../cmd/capstan/VERSION)"-py3-none-any.whl
		ls env/lib/*/site-packages/capstan/py.typed`, python, source)
	unittest(t, dir+"/env/bin/python", "test_read test_fsspec test_torch")
}
