package objecter

import "fmt"

// fail ends the line and its operations, because the OSD is incompatible. Later operations dial
// again. It is called with mu held and returns without it.
func (l *line) fail(err error) {
	o := l.o
	l.drop()
	var failed []*op
	for q := o.ops.First(); q != nil; q = q.Next() {
		if q.line == l {
			failed = append(failed, q)
		}
	}
	for _, q := range failed {
		o.unlink(q)
	}
	o.mu.Unlock()
	err = fmt.Errorf("osd.%d: %w", l.id, err)
	o.cfg.Log.Error().Err(err).Msg("incompatible peer")
	for _, q := range failed {
		q.done(Result{}, err)
	}
}
