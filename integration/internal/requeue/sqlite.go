package requeue

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

// batchRows is the number of rows that one transaction adds. They exceed the cache, so SQLite writes some to
// the database before the commit.
const batchRows = 30

// database knows which batches SQLite has confirmed.
type database struct {
	*trial
	journal   string
	batches   int
	confirmed []string
}

// sqlite replaces the writer of a database. The database must stay sound, with every confirmed
// transaction, and with each other one whole or absent.
func sqlite(t *trial) {
	db := &database{trial: t, journal: pick(t, "delete", "truncate", "persist", "wal")}
	first := db.connect(t.away)
	first.must("create table t(batch, payload); create index by_batch on t(batch);")
	db.mustCommit(first, 5)

	// The outage comes before, between or after the statements of a transaction.
	batch, statements := db.transaction()
	done := t.Rand.IntN(len(statements))
	first.must(strings.Join(statements[:done], " "))
	rest := strings.Join(statements[done:], " ")
	during := pick(t, rest, "")
	t.note("journal %s, after %d statements, busy %t", db.journal, done, during != "")
	t.outage(func() { first.send(during) }, func() {
		second := db.connect(t.other)
		db.mustCommit(second, 8)
		second.end()
	})

	output := first.answer()
	if during == "" {
		output = first.try(rest)
	}
	db.record(batch, output)
	for range 3 {
		first.try("rollback;") // it fails if SQLite has done that already
		db.commit(first)
	}
	first.try(".open :memory:") // the close may report the loss
	db.open(first)
	// The database and its journal each fail one fsync, if none has reported their loss yet.
	for range 2 {
		if db.commit(first) == "" {
			break
		}
	}
	db.mustCommit(first, 1)
	t.settle()
	db.verify()
}

func (db *database) connect(host *site.Client) *program {
	p := db.start(host, ".print "+prompt, "sqlite3", "-batch", "-init", "/dev/null")
	db.open(p)
	return p
}

func (db *database) open(p *program) {
	p.must(fmt.Sprintf(".open db\n.timeout %d", site.Patience.Milliseconds()))
	if db.journal == "wal" { // hosts cannot share the index in memory
		p.expect("pragma locking_mode = exclusive;", "exclusive")
	}
	// Without "extra", SQLite confirms a commit before the deletion of its journal is durable.
	p.expect("pragma synchronous = extra; pragma cache_size = 5; pragma journal_mode = "+db.journal+";", db.journal)
}

func (db *database) transaction() (batch string, statements []string) {
	db.batches++
	batch = strconv.Itoa(db.batches)
	insert := fmt.Sprintf("insert into t select %s, zeroblob(2000) from generate_series(1, %d);", batch, batchRows)
	return batch, []string{"begin exclusive;", insert, "commit;"}
}

func (db *database) record(batch, failure string) {
	if failure == "" {
		db.confirmed = append(db.confirmed, batch)
	}
}

// commit relies on sqlite3 to skip the rest of a line after an error.
func (db *database) commit(p *program) (failure string) {
	batch, statements := db.transaction()
	failure = p.try(strings.Join(statements, " "))
	db.record(batch, failure)
	return failure
}

func (db *database) mustCommit(p *program, batches int) {
	for range batches {
		if failure := db.commit(p); failure != "" {
			db.failf("transaction %d: %s", db.batches, failure)
		}
	}
}

func (db *database) verify() {
	db.note("%d of %d transactions confirmed", len(db.confirmed), db.batches)
	p := db.connect(db.other)
	p.expect("pragma integrity_check;", "ok")
	p.expect(fmt.Sprintf("select batch from t group by batch having count(*) != %d;", batchRows), "")
	p.expect(fmt.Sprintf("select count(distinct batch) from t where batch in (%s);", strings.Join(db.confirmed, ", ")),
		strconv.Itoa(len(db.confirmed)))
	p.end()
}
