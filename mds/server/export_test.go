package server

// WaitedForLease reports whether the daemon had to outwait an earlier holder of its rank.
func (d *Daemon) WaitedForLease() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.quiet != 0
}
