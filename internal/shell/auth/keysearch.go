package auth

import (
	"context"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
)

// searchPage is the most keys in one reply.
const searchPage = 5000

// KeyFilter selects keys. Its zero value selects all.
type KeyFilter struct {
	NamePrefix string
	Below      string // a directory that contains the key's path
}

func (f KeyFilter) matches(name, path string) bool {
	rest, below := strings.CutPrefix(path, f.Below)
	return strings.HasPrefix(name, f.NamePrefix) && below && (f.Below == "" || rest == "" || rest[0] == '/')
}

// search returns the first page of the keys whose names follow after. The last page of all keys ends with the tokens.
func (a *Authority) search(filter KeyFilter, after string) (list []Entry, more bool) {
	ring := a.mon.Ring()
	var found []keyring.Key
	if filter.Below != "" {
		found = slices.DeleteFunc(ring.Below(filter.Below), func(k keyring.Key) bool {
			return k.Identity.Name <= after || !filter.matches(k.Identity.Name, k.Identity.Path)
		})
		slices.SortFunc(found, func(a, b keyring.Key) int { return strings.Compare(a.Identity.Name, b.Identity.Name) })
	} else {
		for k := range ring.Named(filter.NamePrefix, after) {
			if found = append(found, k); len(found) > searchPage {
				break
			}
		}
	}
	var tokens []keyring.Token
	if more = len(found) > searchPage; !more && filter == (KeyFilter{}) {
		tokens = ring.Tokens
	}
	return entries(found[:min(len(found), searchPage)], tokens, a.cfg.Now()), more
}

// List returns the keys by name, then the join tokens.
func (a Admin) List(ctx context.Context) ([]Entry, error) { return a.Search(ctx, KeyFilter{}) }

// Search returns some keys by name.
func (a Admin) Search(ctx context.Context, filter KeyFilter) ([]Entry, error) {
	list := []Entry{}
	for after := ""; ; after = list[len(list)-1].Name {
		reply, err := a.call(ctx, "search", filter.NamePrefix, filter.Below, after)
		if err != nil && strings.HasPrefix(err.Error(), "unknown command") { // before version 0.6.0
			reply, err = a.call(ctx, "ls")
			reply.Entries = slices.DeleteFunc(reply.Entries, func(e Entry) bool { return !filter.matches(e.Name, e.Path) })
		}
		list = append(list, reply.Entries...)
		if err != nil || !reply.More || len(reply.Entries) == 0 {
			return list, err
		}
	}
}
