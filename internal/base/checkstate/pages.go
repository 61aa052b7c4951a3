package checkstate

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Page is what one read of an object has returned.
type Page struct {
	_msgpack struct{} `msgpack:",as_array"`
	First    bool
	Xattrs   []wire.KV // of the first page
	Pairs    []wire.KV
}

// pageHead precedes a Page in its record, so that a scan decodes no pairs. The pages of several objects
// alternate in the log, so each page points to the one before.
type pageHead struct {
	_msgpack struct{} `msgpack:",as_array"`
	Object   string
	Version  wire.Version
	Previous Place
	Last     bool
}

func cutPage(r record) (head pageHead, page []byte, err error) {
	n, skip := binary.Uvarint(r.body)
	if r.kind != kindPage || skip <= 0 || n > uint64(len(r.body)-skip) {
		return head, nil, fmt.Errorf("the record at %d of the state is no page", r.at)
	}
	err = wire.Unmarshal(r.body[skip:][:n], &head)
	if err == nil && head.Previous >= r.at {
		err = fmt.Errorf("the page at %d of the state precedes its predecessor", r.at)
	}
	return head, r.body[skip:][n:], err
}

// Copy saves one object, page by page.
type Copy struct {
	state   *State
	head    pageHead
	spoiled bool
}

// Copy begins to save an object.
func (s *State) Copy(object string) *Copy { return &Copy{state: s, head: pageHead{Object: object}} }

// Add saves the next page, which was read from that version. The object counts as saved after its last
// page, unless it has changed between two pages or has an empty value. The OSDs give an empty value for
// one that they cannot read, and they may mend that value under the same version.
func (c *Copy) Add(page Page, version wire.Version, last bool) (err error) {
	if page.First {
		c.head.Version = version
	}
	unreadable := slices.ContainsFunc(page.Pairs, func(kv wire.KV) bool { return len(kv.Val) == 0 })
	if c.spoiled = c.spoiled || unreadable || version != c.head.Version || version == (wire.Version{}); c.spoiled {
		return nil
	}
	c.head.Last = last
	head := encode(&c.head)
	body := slices.Concat(binary.AppendUvarint(nil, uint64(len(head))), head, encode(&page))
	c.head.Previous, err = c.state.add(kindPage, body)
	return err
}

// Objects passes each saved object to fn, with the place that Pages takes. An object may be there in
// several versions.
func (s *State) Objects(fn func(object string, version wire.Version, at Place) error) error {
	s.mu.Lock()
	end := s.log.end
	s.mu.Unlock()
	_, err := s.log.scan(end, func(r record) error {
		if r.kind != kindPage {
			return nil
		}
		head, _, err := cutPage(r)
		if err != nil || !head.Last {
			return err
		}
		return fn(head.Object, head.Version, r.at)
	})
	if err != nil {
		return fmt.Errorf("read %s: %w", s.log.file.Name(), err)
	}
	return nil
}

// Pages passes the pages of a saved object to fn, the last page first.
func (s *State) Pages(at Place, fn func(Page) error) error {
	for at != 0 {
		r, err := s.log.read(at)
		if err != nil {
			return err
		}
		head, body, err := cutPage(r)
		if err != nil {
			return err
		}
		var page Page
		if err := wire.Unmarshal(body, &page); err != nil {
			return fmt.Errorf("decode the page at %d of the state: %w", at, err)
		}
		if err := fn(page); err != nil {
			return err
		}
		at = head.Previous
	}
	return nil
}
