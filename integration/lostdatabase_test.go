package integration

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// sqliteServer keeps the database db open, and runs the statements of each line.
const sqliteServer = `
import os, signal, sqlite3, sys
db = sqlite3.connect("db", isolation_level=None)
for line in sys.stdin:
    try:
        for statement in line[2:line.index("; }")].split(";"):
            if statement.strip() == "exec":  # that closes db-shm in the child, which writes the mapping back
                os.system("true")
            elif statement.strip() == "sync":
                os.system("sync -f .")
            elif statement.strip() == "note":
                open("../note", "a").write("unsynced")
            elif statement.split()[0] == "stop":
                os.kill(int(statement.split()[1]), signal.SIGSTOP)
            elif statement.strip() == "peek":  # that close ends the process's locks, as that of a second connection does
                open("db").close()
            elif statement == "close":
                db.close()
            else:
                print(db.execute(statement).fetchall())
        print("ok")
    except sqlite3.Error as e:
        print(e)
    print(end="\0", flush=True)
`

const insertRow = "insert into t values (randomblob(3000))"

// startDatabase makes one with a row, in the given directory.
func startDatabase(t *testing.T, s survivor, dir string) func(line, want string) {
	harness.Need(t, "sqlite3")
	sh(t, s.mnt, `mkdir -p "$1"`, dir)
	server := startInterpreter(t, s.mnt+"/"+dir, "setsid", "python3", "-c", sqliteServer)
	server("pragma journal_mode=wal; create table t(v); "+insertRow, "ok")
	s.Must("sync", s.mnt)
	return server
}

func expectRows(t *testing.T, path, want string) {
	t.Helper()
	const check = "select count(*) from t where length(v) = 3000; pragma integrity_check"
	if got := sh(t, "/", `sqlite3 "$1" "$2"`, path, check); got != want+"\nok\n" {
		t.Errorf("the database has %q, want %s rows", got, want)
	}
}

func TestADatabaseDoesNotNoticeACrashOfItsMount(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{c, c.Mount("-o", "restart", "--dirty-expire", "1m"), c.Mount()}
	server := startDatabase(t, s, "d")
	for _, beforeCrash := range []string{
		"pragma wal_checkpoint(truncate); sync; " + insertRow + "; exec",
		"pragma synchronous=full; " + insertRow + "; exec",
		"pragma synchronous=normal; " + insertRow,
		"pragma synchronous=off; " + insertRow + "; pragma wal_checkpoint",
	} {
		server(beforeCrash, "ok")
		s.crash(t)
		server(insertRow, "ok")
	}
	server("close", "ok")
	c.Must("sync", s.mnt)
	expectRows(t, s.other+"/d/db", "9")
}

// SQLite trusts the index in db-shm for as long as any process has that file locked. Here the program keeps its
// locks through an eviction, and loses the end of its log because of a conflict in another file.
func TestADatabaseLosesItsLocksWithItsData(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "3s", "--revoke-deadline", "2s"))
	s := survivor{c, c.Mount("-o", "restart", "--dirty-expire", "1m"), c.Mount()}
	sh(t, s.mnt, "seq 9999 >note")
	server, bystander := startDatabase(t, s, "changed"), startDatabase(t, s, "untouched")
	server("pragma synchronous=normal; note; "+insertRow, "ok")

	pid := s.process(t).PID
	stopProcess(t, pid)
	sh(t, s.other, "echo theirs >note")
	must(t, syscall.Kill(pid, syscall.SIGCONT))
	saysEventually(t, c, []string{"locks", "/changed/db-shm"}, "lost", s.mnt)
	for _, next := range []func(*testing.T){func(*testing.T) {}, s.takeOver} {
		next(t)
		server("pragma wal_checkpoint", "(1, -1, -1)") // it gets no lock
		bystander(insertRow, "ok")
	}
	sh(t, s.mnt, `! sqlite3 changed/db "insert into t values (1)"`)
	server("close", "ok")
	expectRows(t, s.mnt+"/changed/db", "1")
	c.Must("lost", "--accept", s.mnt)
}

// The kernel could answer from its pages or its size, and another program's lock tells the writer nothing.
func TestNothingHidesALossFromAProgramThatUpdatesTheFile(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart", "--dirty-expire", "1m")}
	sh(t, s.mnt, "seq 99999 >table; sync table")
	startDatabase(t, s, ".")
	shell := startInterpreter(t, s.mnt, "setsid", "bash")
	shell(`call() { python3 -c "import os; os.$1"; }; exec 8<>table; call 'pwrite(8, b"page", 1 << 20)'`, "ok")
	s.crashWithLoss(t)
	for _, call := range []string{"pread(8, 4, 0)", "pread(8, 4, 1 << 20)", "lseek(8, 0, os.SEEK_END)",
		`read(os.open("table", os.O_RDWR), 4)`} {
		shell("seq 99999 | cmp - table && stat table", "ok")
		shell("call '"+call+"'", ioError)
	}
	shell(`! sync table && call 'read(os.open("table", os.O_RDWR), 4)'`, "ok")
	c.Must("lost", "--accept", s.mnt)
}

// Both commits have the same change counter, so the idle connection would trust its cache.
func TestAnUndoneCommitEndsTheIdleConnectionsOfItsDatabase(t *testing.T) {
	harness.Need(t, "sqlite3")
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "3s", "--revoke-deadline", "2s"))
	s := survivor{c, c.Mount(), c.Mount()}
	pid, dir := s.process(t).PID, ""
	var idle func(line, want string)
	testkit.Await(t, "a commit whose journal's deletion has not left the host", func() bool {
		dir += "d"
		must(t, os.Mkdir(s.mnt+"/"+dir, 0o755))
		writer := startInterpreter(t, s.mnt+"/"+dir, "setsid", "python3", "-c", sqliteServer)
		idle = startInterpreter(t, s.mnt+"/"+dir, "setsid", "python3", "-c", sqliteServer)
		writer("create table t(v)", "ok")
		idle("select count(*) from t", "ok")
		writer(strings.Repeat(insertRow+";", 50)+fmt.Sprint("stop ", pid), "ok")
		rows := sh(t, s.other+"/"+dir, `sqlite3 -cmd '.timeout 600000' db "select count(*) from t; $1"`, insertRow)
		must(t, syscall.Kill(pid, syscall.SIGCONT))
		return rows == "49\n"
	})
	saysEventually(t, c, []string{"locks", dir + "/db"}, "lost", s.mnt)
	idle(insertRow, "disk I/O error")
	idle("close", "ok")
	expectRows(t, s.mnt+"/"+dir+"/db", "50")
	c.Must("lost", "--accept", s.mnt)
}

// The connection could still lock, and would leave a journal with the pages of the lost commit.
func TestALostCommitEndsAConnectionThatHasNoLockOrRecordOfOne(t *testing.T) {
	harness.Need(t, "sqlite3")
	c := harness.Up(t, harness.Args("--osds", "1"))
	for _, how := range []string{"eviction", "crash"} {
		s := survivor{Cluster: c, mnt: c.Mount("-o", "restart", "--dirty-expire", "1m")}
		must(t, os.Mkdir(s.mnt+"/"+how, 0o755))
		server := startInterpreter(t, s.mnt+"/"+how, "setsid", "python3", "-c", sqliteServer)
		server("create table t(v); "+insertRow+"; sync; pragma synchronous=off; "+insertRow+"; peek", "ok")
		if how == "crash" {
			s.crashWithLoss(t)
		} else {
			c.Must("blocklist", "add", s.process(t).Client)
		}
		saysEventually(t, c, []string{"locks", "/db"}, "lost", s.mnt)
		c.Must("lost", "--accept", s.mnt)
		server("select count(*) from t", "disk I/O error")
		server("close", "ok")
	}
}
