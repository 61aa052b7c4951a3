package databases

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// postgres has a filled data directory on the local disk, of which each peer gets a copy.
type postgres struct {
	bin  string // the directory of its programs
	home string // has that directory and the server's socket
}

func newPostgres(parent string) postgres {
	found := rig.Get(filepath.Glob("/usr/lib/postgresql/*/bin/pgbench"))
	if len(found) == 0 {
		rig.Failf("PostgreSQL is missing: install the Debian package postgresql")
	}
	p := postgres{bin: filepath.Dir(found[len(found)-1]), home: rig.TempDir(parent, "postgres")}
	rig.Must(os.Chmod(p.home, 0o777))
	rig.Run(p.command("initdb", "-D", p.template(), "-A", "trust", "--no-sync")...)
	p.serve(p.template(), func() { rig.Run(p.command("pgbench", "-i", "-q", "-s", "1")...) })
	return p
}

func (p postgres) template() string { return p.home + "/template" }

// command runs a program as nobody, since the server refuses root.
func (p postgres) command(name string, args ...string) []string {
	prefix := []string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups",
		"env", "-C", "/", "PGHOST=" + p.home, "PGDATABASE=postgres", p.bin + "/" + name}
	return append(prefix, args...)
}

// serve runs a server while it calls use.
func (p postgres) serve(data string, use func()) {
	rig.Scope(func() {
		server := rig.Command(p.command("postgres", "-D", data, "-k", p.home, "-c", "listen_addresses=", "-c", "log_min_messages=fatal")...)
		wait := rig.Start(server)
		rig.Await(time.Minute, func() error { return rig.Do(p.command("pg_isready", "-q")...) })
		use()
		rig.Run(p.command("pg_ctl", "-s", "-D", data, "stop")...)
		rig.Must(wait())
	})
}

// commits returns the transactions a second for each number of clients. They are pgbench's simple
// updates, so that clients do not queue for the one row of its table of branches.
func (p postgres) commits(data string, span time.Duration, clients ...int) (rates []float64) {
	rig.Run("cp", "-a", p.template(), data)
	p.serve(data, func() {
		for _, n := range clients {
			out := rig.Run(p.command("pgbench", "-n", "-N", "-M", "prepared", "-c", fmt.Sprint(n), "-T", fmt.Sprint(int(span.Seconds())))...)
			rates = append(rates, rig.Numbers(`tps = ([0-9.]+)`, out)[0])
		}
	})
	return rates
}
