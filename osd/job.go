package osd

// job is background work that waits for the disk. The shell runs it outside the core like a
// deferred read, and gets no bytes from it.
type job struct {
	work, then func()
	ran        bool
}

func (j *job) Len() int { return 0 }

func (j *job) Fetch(func(int) []byte) ([]byte, uint32, error) {
	j.work()
	j.ran = true
	return nil, 0, nil
}

func (j *job) Drop() {}

// startJob implements sched.Outside.
func (o *OSD) startJob(work, then func()) {
	j := &job{work: work, then: then}
	o.fetchID++
	o.jobs[o.fetchID] = j
	o.eff.Fetches = append(o.eff.Fetches, Fetch{ID: o.fetchID, Read: []Later{j}, Background: true})
}

func (j *job) finish() {
	if !j.ran { // the shell has dropped it and yet reports it
		j.work()
	}
	j.then()
}
