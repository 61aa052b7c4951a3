package dashboard

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"regexp"
	"strings"
)

const maxTokenBytes = 256

// validToken matches what fits a URL's fragment and a header as it is.
var validToken = regexp.MustCompile(`^[A-Za-z0-9._~+/=-]{16,256}$`)

// loadToken reads the token from a file, which it creates if necessary. Without a file, the token is
// new.
func loadToken(file string) (string, error) {
	token := rand.Text()
	if file == "" {
		return token, nil
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_, err = fmt.Fprintln(f, token)
		err = errors.Join(err, f.Close())
	} else if errors.Is(err, fs.ErrExist) {
		token, err = readToken(file)
	}
	if err != nil {
		return "", fmt.Errorf("token file: %w", err)
	}
	return token, nil
}

func readToken(file string) (token string, err error) {
	f, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(io.LimitReader(f, 2*maxTokenBytes))
	switch token = strings.TrimSpace(string(text)); {
	case err != nil:
		return "", err
	case info.Mode()&0o007 != 0:
		return "", fmt.Errorf("%s is open to all users: chmod o= it", file)
	case !validToken.MatchString(token):
		return "", fmt.Errorf("%s must hold 16 to %d letters, digits or ._~+/=-: remove it to get a new token", file, maxTokenBytes)
	}
	return token, nil
}

// needToken passes on the requests that bear the token. It compares hashes, so that the time tells
// nothing of the token or its length. A cookie would also reach other ports of this host.
func needToken(token string, next http.Handler) http.Handler {
	want := sha256.Sum256([]byte("Bearer " + token))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := sha256.Sum256([]byte(r.Header.Get("Authorization"))); subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "the token is missing or wrong", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
