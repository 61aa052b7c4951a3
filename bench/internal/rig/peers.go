package rig

import (
	"os"
	"path/filepath"
)

// Peer is a script of bench/peers, which starts a file system with the mounts Dir/mnt-a and mnt-b.
type Peer struct{ Script, Dir string }

// NewPeer fails, naming what to install, unless the peer can run here.
func NewPeer(name, dir string) Peer {
	p := Peer{filepath.Join(Source(), "bench/peers", name+".sh"), dir}
	Run(p.Script, "check")
	return p
}

// Up starts the peer, until the end of the Scope.
func (p Peer) Up() {
	Defer(func() error {
		if _, err := os.Stat(p.Dir); err != nil {
			return nil // it has not begun
		}
		return Do(p.Script, "down", p.Dir)
	})
	if out, err := Try(p.Script, "up", p.Dir); err != nil {
		logs, _ := Try("sh", "-c", `tail -n 5 "$1"/log/*.out`, "sh", p.Dir) // there may be none yet
		Failf("%w\n%s%s", err, out, logs)
	}
}
