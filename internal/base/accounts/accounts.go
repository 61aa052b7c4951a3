// Package accounts finds users and groups as other programs of the host do. A static program cannot load
// the modules of the name service switch, such as those for LDAP and SSSD. So whatever /etc/passwd and
// /etc/group lack, it asks of getent(1).
package accounts

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	maxCached   = 1 << 17 // answers; then all are dropped
	cacheFor    = 10 * time.Minute
	keysPerCall = 256
	// callLimit bounds one call of getent, which looks up one key after the other. The next call has
	// fewer keys. If even one takes so long, the service is left alone for pauseAfterFailure.
	shrinkBy          = 16
	callLimit         = 10 * time.Second
	pauseAfterFailure = time.Minute
)

var errSlow = fmt.Errorf("gave no answer in %v", callLimit)

// Directory has the users or the groups. It is safe for concurrent use.
type Directory struct {
	noun     string
	database string // for getent
	inFiles  func(key string) (account, bool)
	// asName looks up digits as a name, which getent cannot. It returns the id, or "".
	asName func(digits string) (string, error)
	ask    func(database string, keys []string) ([]account, error)

	mu       sync.Mutex
	cached   map[string]account // by name or number; the zero value for an unknown one
	since    time.Time
	failure  error // of the last call
	failedAt time.Time
}

type account struct{ name, id string }

// Users returns a directory of users with an empty cache.
func Users() *Directory {
	return &Directory{noun: "user", database: "passwd", ask: getent, asName: uidOfLogin, inFiles: func(key string) (account, bool) {
		lookup := user.Lookup
		if isNumber(key) {
			lookup = user.LookupId
		}
		u, err := lookup(key)
		if err != nil {
			return account{}, false
		}
		return account{u.Username, u.Uid}, true
	}}
}

// Groups returns a directory of groups with an empty cache.
func Groups() *Directory {
	return &Directory{noun: "group", database: "group", ask: getent, asName: gidOfName, inFiles: func(key string) (account, bool) {
		lookup := user.LookupGroup
		if isNumber(key) {
			lookup = user.LookupGroupId
		}
		g, err := lookup(key)
		if err != nil {
			return account{}, false
		}
		return account{g.Name, g.Gid}, true
	}}
}

func isNumber(key string) bool { return key != "" && strings.Trim(key, "0123456789") == "" }

// isName excludes what getent would take for a number or an option.
func isName(key string) bool {
	return key != "" && !isNumber(key) && !strings.ContainsAny(key[:1], "+- \t") && !strings.ContainsAny(key, ":\x00\n")
}

// ID takes a name or a number. It refuses a number that is also the name of another id, unless a +
// precedes it.
func (d *Directory) ID(name string) (uint32, error) {
	number := strings.TrimPrefix(name, "+") // as for chown
	if isName(name) {
		found, err := d.find(name)
		if err != nil {
			return 0, fmt.Errorf("look up the %s %.64q: %w", d.noun, name, err)
		}
		number = found.id
	}
	id, err := strconv.ParseUint(number, 10, 32)
	if err != nil {
		return 0, fmt.Errorf("unknown %s %.64q: give a name that this host knows, or a number", d.noun, name)
	}
	if other := d.idOfDigits(name); other != "" && other != strconv.FormatUint(id, 10) {
		return 0, fmt.Errorf("%s is also the name of the %s with the id %s: write +%[3]s for that one, or +%[1]s for the number", name, d.noun, other)
	}
	return uint32(id), nil
}

// Name returns the number as text if it has no name, or if the directory service does not answer.
func (d *Directory) Name(id uint32) string {
	number := strconv.FormatUint(uint64(id), 10)
	if found, err := d.find(number); err == nil && found.name != "" {
		return found.name
	}
	return number
}

// Preload looks up many names or numbers with few calls. ID reports what has failed.
func (d *Directory) Preload(keys []string) {
	keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !isNumber(key) && !isName(key) })
	d.mu.Lock()
	defer d.mu.Unlock()
	d.load(keys)
}

func (d *Directory) find(key string) (account, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.load([]string{key})
	found, known := d.cached[key]
	if !known {
		return found, d.failure
	}
	return found, nil
}

func (d *Directory) load(keys []string) {
	if len(d.cached) >= maxCached || time.Since(d.since) > cacheFor {
		d.cached, d.since = map[string]account{}, time.Now()
	}
	var missing []string
	for _, key := range keys {
		if _, known := d.cached[key]; known {
			continue
		}
		if found, ok := d.inFiles(key); ok {
			d.cached[key] = found
		} else {
			missing = append(missing, key)
		}
	}
	for size := keysPerCall; len(missing) > 0 && !d.paused(); {
		part := missing[:min(size, len(missing))]
		answers, err := d.ask(d.database, part)
		if errors.Is(err, errSlow) && len(part) > 1 {
			size = max(1, len(part)/shrinkBy)
			continue
		}
		d.failure, d.failedAt = err, time.Now()
		if err == nil {
			d.remember(part, answers)
		}
		missing = missing[len(part):]
	}
}

func (d *Directory) paused() bool {
	return d.failure != nil && time.Since(d.failedAt) < pauseAfterFailure
}

// remember matches answers to their keys. A service may answer with another spelling of a name, so a name
// that no answer has is unknown only if it was asked alone.
func (d *Directory) remember(keys []string, answers []account) {
	for _, key := range keys {
		i := slices.IndexFunc(answers, func(a account) bool { return a.id == key || a.name == key && !isNumber(key) })
		switch {
		case i >= 0:
			d.cached[key] = answers[i]
		case len(keys) == 1 && len(answers) == 1:
			d.cached[key] = answers[0]
		case len(keys) == 1 || isNumber(key):
			d.cached[key] = account{}
		}
	}
}

// getent returns the accounts that exist. A host without that program has no others than in its files.
func getent(database string, keys []string) ([]account, error) {
	program, err := exec.LookPath("getent")
	if err != nil {
		program, err = exec.LookPath("/usr/bin/getent") // a service may get no PATH
	}
	if err != nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append([]string{database}, keys...)...)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	const someAreUnknown = 2
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		return nil, fmt.Errorf("`getent %s` %w", database, errSlow)
	case err != nil && (!exited || exit.ExitCode() != someAreUnknown):
		return nil, fmt.Errorf("`getent %s`: %w", database, err)
	}
	var answers []account
	for line := range strings.Lines(string(out)) {
		if fields := strings.SplitN(line, ":", 4); len(fields) == 4 { // NAME:PASSWORD:ID:...
			answers = append(answers, account{fields[0], fields[2]})
		}
	}
	return answers, nil
}
