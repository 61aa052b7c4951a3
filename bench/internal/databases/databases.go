// Package databases measures the commits a second of real databases, all of them durable.
package databases

import (
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

var rows = [...]string{"pgbench, 1 client", "pgbench, 8 clients", "SQLite, rollback journal", "SQLite, WAL"}

// Compare prints a table with a column for each peer.
func Compare() {
	span := flag.Duration("span", 5*time.Second, "time of each row; whole seconds")
	lineup := rig.SetupLineup("capstan moosefs ceph local")
	if *span < time.Second {
		rig.Failf("-span must be at least 1s")
	}
	pg := newPostgres(lineup.Out)
	rates := make([][len(rows)][]float64, len(lineup.Names))
	lineup.Alternate(func(i int, p rig.Peer) {
		dir := p.Dir + "/mnt-a"
		measured := pg.commits(dir+"/pg", *span, 1, 8)
		measured = append(measured, sqliteCommits(dir, "delete", *span), sqliteCommits(dir, "wal", *span))
		for row, rate := range measured {
			rates[i][row] = append(rates[i][row], rate)
		}
	})
	table := "| commits a second | " + strings.Join(lineup.Names, " | ") + " |\n|---|" + strings.Repeat("--:|", len(rates)) + "\n"
	for row, title := range rows {
		table += "| " + title
		for i := range rates {
			table += fmt.Sprintf(" | %.0f", rig.Median(rates[i][row]))
		}
		table += " |\n"
	}
	lineup.Report(func(w io.Writer) error {
		_, err := io.WriteString(w, table)
		return err
	})
}

// sqliteCommits inserts rows, each in a transaction of its own. A batch is one run of the program.
func sqliteCommits(dir, journalMode string, span time.Duration) float64 {
	const batch = 200
	file := dir + "/" + journalMode + ".db"
	rig.Run("sqlite3", file, "pragma journal_mode = "+journalMode+"; create table t (data blob);")
	inserts := "pragma synchronous = full;" + strings.Repeat("insert into t values (randomblob(100));", batch)
	commits, began := 0, time.Now()
	for ; time.Since(began) < span; commits += batch {
		rig.Run("sqlite3", "-bail", file, inserts)
	}
	took := time.Since(began)
	if stored := strings.TrimSpace(rig.Run("sqlite3", file, "select count(*) from t")); stored != fmt.Sprint(commits) {
		rig.Failf("%s has %s rows after %d commits", file, stored, commits)
	}
	return float64(commits) / took.Seconds()
}
