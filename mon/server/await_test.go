package server

import (
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// A Raft that has shut down queues about half of all requests and answers none of those. Close
// waits for the monitor's goroutines, so none of them may wait for such an answer.
func TestNoRequestToRaftOutlastsClose(t *testing.T) {
	for name, succeeds := range map[string]func(*Daemon) bool{
		"commit":  func(d *Daemon) bool { return d.commit(&mon.MonSet{Info: d.info()}) == nil },
		"barrier": func(d *Daemon) bool { return d.takeOffice() == nil },
		"verify":  func(d *Daemon) bool { return d.confirmLeadership(d.raftTerm) },
		"proposer": func(d *Daemon) bool {
			before := d.State().Mon.Epoch
			d.queue = []proposal{{Proposal: mon.Proposal{Change: &mon.MonSet{Info: d.info()}}}}
			poke(d.queued)
			d.proposer()
			return d.State().Mon.Epoch != before
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, err := Start(t.Context(), Config{Net: msgr.NewMemory(), Dir: t.TempDir(), Name: "a", Addr: "mem:mon.a", Cluster: wire.UUID{1}, Log: zerolog.Nop()})
			if err != nil {
				t.Fatal(err)
			}
			if err := d.WaitLeader(t.Context()); err != nil {
				t.Error(err)
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
			result := make(chan bool, 1)
			for range 100 {
				go func() { result <- succeeds(d) }()
				select {
				case ok := <-result:
					if ok {
						t.Fatal("a closed monitor reports success")
					}
				case <-time.After(testkit.TimeLeft(t)):
					t.Fatal("the request still waits for Raft")
				}
			}
		})
	}
}
