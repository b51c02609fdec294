package httpadmin

import (
	_ "embed"
	"io/fs"
	"net/http"
)

// style is the stylesheet that all pages share.
//
//go:embed page.css
var style []byte

// Page serves files, with index.html at the root, and the shared page.css. The content security
// policy blocks resources from other origins.
func Page(mux *http.ServeMux, files fs.FS) {
	add := func(path string, serve http.HandlerFunc) {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			h := w.Header()
			h.Set("Content-Security-Policy",
				"default-src 'none'; style-src 'self' 'unsafe-inline'; script-src 'self'; connect-src 'self'; "+
					"img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
			h.Set("X-Content-Type-Options", "nosniff")
			h.Set("Referrer-Policy", "no-referrer")
			h.Set("Cache-Control", "no-cache")
			serve(w, r)
		})
	}
	add("/page.css", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/css; charset=utf-8")
		_, _ = w.Write(style) // the client may have gone
	})
	serve := http.FileServerFS(files)
	entries, err := fs.ReadDir(files, ".")
	if err != nil {
		panic(err) // cannot happen with an embedded directory
	}
	for _, e := range entries {
		path := "/" + e.Name()
		if path == "/index.html" {
			path = "/{$}"
		}
		add(path, serve.ServeHTTP)
	}
}
