package mon

import (
	"fmt"
	"strconv"
)

// Trash says whether removed volumes wait to be deleted: they do while Emptied is below Filled.
type Trash struct {
	_msgpack struct{} `msgpack:",as_array"`
	Filled   uint64   // counts removals
	Emptied  uint64   // Filled when the last complete deletion began
}

// TrashEdit records a removal, or with Emptied the end of a deletion.
type TrashEdit struct {
	_msgpack struct{} `msgpack:",as_array"`
	Emptied  uint64
}

func (c *TrashEdit) String() string {
	if c.Emptied == 0 {
		return "delete removed volumes"
	}
	return fmt.Sprintf("volumes are deleted up to removal %d", c.Emptied)
}

func (c *TrashEdit) apply(e *edit) error {
	t := e.old.Trash
	if c.Emptied == 0 {
		t.Filled++
	}
	t.Emptied = max(t.Emptied, min(c.Emptied, t.Filled))
	e.trash = &t
	return nil
}

func (*Leader) trashFilled([]string) (Change, error) { return &TrashEdit{}, nil }

func (*Leader) trashEmptied(args []string) (Change, error) {
	n, err := strconv.ParseUint(args[0], 10, 64)
	return &TrashEdit{Emptied: n}, err
}
