package wire

import "slices"

// Settings are the values that were set for the whole cluster. They are never changed in place.
type Settings struct {
	_msgpack struct{}  `msgpack:",as_array"`
	Entries  []Setting // ordered by name
}

// Setting is a value as an administrator would type it.
type Setting struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string   `json:"name"`
	Value    string   `json:"value"`
}

// All returns the entries. S may be nil.
func (s *Settings) All() []Setting {
	if s == nil {
		return nil
	}
	return s.Entries
}

// Get returns the value of a setting, or "" if it is not set. S may be nil.
func (s *Settings) Get(name string) string {
	if i := slices.IndexFunc(s.All(), func(e Setting) bool { return e.Name == name }); i >= 0 {
		return s.Entries[i].Value
	}
	return ""
}
