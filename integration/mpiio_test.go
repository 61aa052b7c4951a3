package integration

import (
	"bytes"
	_ "embed"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

//go:embed testdata/mpiio.c
var mpiProgram []byte

func TestMPIIO(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	mpiexec, mpicc, program := harness.Need(t, "mpiexec.mpich"), harness.Need(t, "mpicc.mpich"), t.TempDir()+"/mpiio"
	compile := exec.Command(mpicc, "-o", program, "-x", "c", "-")
	compile.Stdin = bytes.NewReader(mpiProgram)
	if out, err := compile.CombinedOutput(); bytes.Contains(out, []byte("mpi.h: No such file")) {
		harness.Missing(t, "mpi.h", "apt-get install libmpich-dev")
	} else if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c := harness.Up(t)
	for _, option := range []string{"defaults", "lazyio"} {
		a, b := c.Mount("-o", option)+"/"+option, c.Mount("-o", option)+"/"+option
		must(t, os.Mkdir(a, 0o755))
		job := exec.CommandContext(t.Context(), mpiexec, "-launcher", "fork", "-hosts", "127.0.0.1",
			"-localhost", "127.0.0.1", "-n", "2", program, a, b)
		job.Env = append(os.Environ(), "UCX_TLS=self,sm", "MPIEXEC_TIMEOUT=120")
		if out, err := job.CombinedOutput(); err != nil || strings.Count(string(out), "of 2 verified") != 2 {
			t.Errorf("-o %s: %v: %s", option, err, out)
		}
	}
}
