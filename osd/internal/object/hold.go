package object

// Holds names the objects whose writes wait, on a primary, because they are being read for a copy.
type Holds struct {
	readers map[string]int
	resume  func()
}

// NewHolds returns an empty set. Resume runs the writes that have waited.
func NewHolds(resume func()) *Holds { return &Holds{readers: map[string]int{}, resume: resume} }

// Held reports whether a write to an object must wait.
func (h *Holds) Held(name string) bool { return h.readers[name] > 0 }

// NewInterval ends all holds. Their jobs are cancelled, and the writes were dropped.
func (h *Holds) NewInterval() { clear(h.readers) }

func (h *Holds) take(wants []Want) {
	for _, w := range wants {
		h.readers[w.Name]++
	}
}

func (h *Holds) release(wants []Want) {
	for _, w := range wants {
		if h.readers[w.Name]--; h.readers[w.Name] == 0 {
			delete(h.readers, w.Name)
		}
	}
	h.resume()
}
