package registry

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/accounts"
)

const maxGroups = 65536 // NGROUPS_MAX

// LookUpUser takes a name or a number. The first of groups is the primary one. Without groups, it
// takes those that this host gives the user now.
func LookUpUser(ctx context.Context, name string, groups []string) (User, error) {
	users := accounts.Users()
	uid, err := users.ID(name)
	if err != nil {
		return User{}, err
	}
	user := User{Name: users.Name(uid), UID: uid}
	if len(groups) == 0 {
		out, err := exec.CommandContext(ctx, "id", "-G", "--", user.Name).Output()
		if groups = strings.Fields(string(out)); err != nil || len(groups) == 0 {
			return User{}, fmt.Errorf("this host does not know the groups of user %q: name them with --groups", name)
		}
		for i := range groups {
			groups[i] = "+" + groups[i] // an id, even if a group has that name
		}
	}
	if len(groups) > maxGroups {
		return User{}, fmt.Errorf("a user can have at most %d groups", maxGroups)
	}
	directory := accounts.Groups()
	for _, group := range groups {
		gid, err := directory.ID(group)
		if err != nil {
			return User{}, err
		}
		user.Groups = append(user.Groups, gid)
	}
	user.GID = user.Groups[0]
	return user, nil
}
