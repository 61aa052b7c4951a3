package delaylink

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestPacketsArriveInOrderAndNeverEarly(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	pair := func() (*os.File, int) {
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET, 0)
		check(err)
		t.Cleanup(func() { check(unix.Close(fds[1])) })
		return os.NewFile(uintptr(fds[0]), "socket"), fds[1]
	}
	var r relay
	var hosts [2]*os.File
	var link Link
	hosts[0], r.ends[0] = pair()
	hosts[1], r.ends[1] = pair()
	link.control, r.control = pair()
	done := make(chan error)
	go func() { done <- r.run() }()

	const rtt, packets = 40 * time.Millisecond, 2*readBurst + 1
	link.SetRTT(rtt)
	for from, sender := range hosts {
		var sent [packets]time.Time
		for i := range sent {
			sent[i] = time.Now()
			_, err := sender.Write([]byte{byte(i)})
			check(err)
		}
		for i := range sent {
			got := make([]byte, 2)
			n, err := hosts[1-from].Read(got)
			check(err)
			if took := time.Since(sent[i]); n != 1 || got[0] != byte(i) || took < rtt/2 {
				t.Fatalf("packet %d from end %d: got %v after %v", i, from, got[:n], took)
			}
		}
	}
	check(link.control.Close())
	check(<-done)
	check(hosts[0].Close())
	check(hosts[1].Close())
}
