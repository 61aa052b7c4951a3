package store

import "testing"

// leaver is a client whose Gone is the function.
type leaver func() bool

func (l leaver) Gone() bool { return l() }
func (leaver) KeepWaiting() {}

// GW8. The client leaves right after the last check, and uploads again while its change is on the way.
func TestAnAbandonedRequestCannotUndoALaterUpload(t *testing.T) {
	f := newFixture(t)
	other := f.otherGateway()
	id := f.begin(owner, "complete")
	f.must(f.putPart(owner, "complete", id, 1, ""))
	f.must(f.put(owner, "delete", "first"))
	for key, request := range map[string]func(*Bucket) error{
		"put": func(b *Bucket) error {
			_, err := b.Put("put", bodyOf("abandoned"), Meta{}, nil, nil)
			return err
		},
		"delete": func(b *Bucket) error { return b.delete(Deletion{Key: "delete"}) },
		"complete": func(b *Bucket) error {
			_, err := b.Complete(Completion{Key: "complete", ID: id, Parts: []PartRef{{1, emptyETag}}})
			return err
		},
	} {
		checks := 0
		f.fails(key, f.as(owner, func(b *Bucket) error {
			b.Serve(leaver(func() bool {
				if checks++; checks == 1 {
					f.must(other.put(owner, key, "later"))
				}
				return checks > 1
			}))
			return request(b)
		}), ErrAbandoned)
		f.holds(key, "later")
	}
	f.must(f.complete("complete", id, nil, testPart{1, ""}))
	f.shows("complete", "delete", "put")
}
