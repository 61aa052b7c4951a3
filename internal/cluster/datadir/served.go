package datadir

import "os"

// ServedFile says that a monitor has led once.
const ServedFile = "served"

func MarkServed(d *Dir) error {
	if _, err := os.Stat(d.File(ServedFile)); err == nil {
		return nil
	}
	return os.WriteFile(d.File(ServedFile), []byte("This monitor's store holds a cluster.\n"), 0o644)
}
