package admin

import (
	"net/http"
	"time"

	"github.com/weir-agent/weir/cmd/internal/httpadmin"
)

// eraseRoutes adds the route behind weir erase. Its query has wait, a duration, and optionally until, an RFC 3339
// time.
func (o Options) eraseRoutes(mux *http.ServeMux) {
	mux.HandleFunc("POST /api/v1/erase", func(w http.ResponseWriter, r *http.Request) {
		var until time.Time
		wait, err := time.ParseDuration(r.URL.Query().Get("wait"))
		if text := r.URL.Query().Get("until"); err == nil && text != "" {
			until, err = time.Parse(time.RFC3339Nano, text)
		}
		if err != nil {
			httpadmin.Text(w, http.StatusBadRequest, "erase: "+err.Error()+"\n")
			return
		}
		_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // otherwise the client misses only the answer
		if err := o.Erase(r.Context(), until, wait); err != nil {
			httpadmin.Text(w, http.StatusConflict, "the erasure is incomplete:\n"+err.Error()+"\n")
		}
	})
}
