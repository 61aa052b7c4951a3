package dashboard

import (
	"context"
	"embed"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/locker"
)

//go:embed page
var page embed.FS

// policy lets the page load only its own files, and makes the browser refuse to parse any string
// as markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

const maxPathBytes = 4096

func newHandler(token string, state func() state, inode func(ctx context.Context, name string) inodeAnswer) http.Handler {
	api := http.NewServeMux()
	api.HandleFunc("GET /api/state", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, state()) })
	api.HandleFunc("GET /api/tables", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, locker.TableDump()) })
	api.HandleFunc("GET /api/inode", func(w http.ResponseWriter, r *http.Request) {
		name := r.URL.Query().Get("path")
		if _, err := strconv.ParseUint(name, 0, 64); err != nil && !strings.HasPrefix(name, "/") || len(name) > maxPathBytes {
			http.Error(w, fmt.Sprintf("give an inode number, or a path from the root of the volume with at most %d bytes", maxPathBytes), http.StatusBadRequest)
			return
		}
		writeJSON(w, inode(r.Context(), name))
	})
	mux := http.NewServeMux()
	mux.Handle("GET /api/", needToken(token, api))
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) { http.ServeFileFS(w, r, page, "page/index.html") })
	mux.HandleFunc("GET /{file}", func(w http.ResponseWriter, r *http.Request) {
		http.ServeFileFS(w, r, page, "page/"+r.PathValue("file"))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		mux.ServeHTTP(w, r)
	})
}

func writeJSON[T state | inodeAnswer | locker.Dump](w http.ResponseWriter, v T) {
	body, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body) // a page that has gone cannot be told
}
