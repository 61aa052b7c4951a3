package objecter

import "time"

// watchEvery is how often the objecter decides which lines to watch.
const watchEvery = 500 * time.Millisecond

// armWatch has watchLines run soon. Caller holds mu.
func (o *Objecter) armWatch() {
	if o.watch == nil && !o.closed {
		o.watch = time.AfterFunc(watchEvery, o.watchLines)
	}
}

// watchLines has msgr close the dead connections among those that owe an answer. Their operations then
// move to new ones. The others are not watched, since each mount would probe each OSD once a second.
func (o *Objecter) watchLines() {
	owes := map[*line]bool{}
	o.mu.Lock()
	for _, l := range o.allLines() {
		if l.conn != nil {
			owes[l] = l.open > 0 && !o.blocked
		}
	}
	o.mu.Unlock()
	for _, a := range o.grants.all() {
		a.mu.Lock()
		if _, connected := owes[a.line]; connected && a.sent {
			owes[a.line] = true
		}
		a.mu.Unlock()
	}
	watching := false
	for l, on := range owes {
		l.conn.Watch(on)
		watching = watching || on
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.watch = nil
	if watching || len(o.open) > 0 {
		o.armWatch()
	}
}
