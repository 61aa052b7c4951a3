package datadir

import "os"

// ServedFile marks a monitor's directory whose store has held a cluster.
const ServedFile = "served"

// MarkServed creates ServedFile, after which a missing store counts as damage.
func MarkServed(d *Dir) error {
	if _, err := os.Stat(d.File(ServedFile)); err == nil {
		return nil
	}
	return os.WriteFile(d.File(ServedFile), []byte("This monitor's store holds a cluster.\n"), 0o644)
}
