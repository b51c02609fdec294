package brokerd

import (
	"fmt"
	"math"
	"net/http"
	"strconv"

	"github.com/weir-agent/weir/cmd/internal/httpadmin"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
)

// purge deletes the waiting messages of the queue ?path.
func (a *admin) purge(w http.ResponseWriter, r *http.Request) {
	a.repair(w, r, func(path string) (int, error) { return a.broker.Purge(r.Context(), path) })
}

// acknowledge ends the report of the messages that the queue ?path has lost.
func (a *admin) acknowledge(w http.ResponseWriter, r *http.Request) {
	n, err := a.broker.AcknowledgeLoss(r.FormValue("path"))
	if err != nil {
		httpadmin.Text(w, http.StatusConflict, fmt.Sprintf("store the acknowledgement: %v\n", err))
		return
	}
	httpadmin.JSON(w, brokerapi.Acknowledged{Lost: n})
}

// requeue moves the waiting messages of the queue ?path, or the oldest ?limit of them, to the queue ?to.
func (a *admin) requeue(w http.ResponseWriter, r *http.Request) {
	limit := math.MaxInt
	if text := r.FormValue("limit"); text != "" {
		var err error
		limit, err = strconv.Atoi(text)
		if err != nil || limit < 1 {
			httpadmin.Text(w, http.StatusBadRequest, fmt.Sprintf("limit: %q is not a positive number\n", text))
			return
		}
	}
	a.repair(w, r, func(path string) (int, error) { return a.broker.Move(r.Context(), path, r.FormValue("to"), limit) })
}

// repair applies change to the queue ?path, and answers with a brokerapi.Removed.
func (a *admin) repair(w http.ResponseWriter, r *http.Request, change func(path string) (int, error)) {
	path := r.FormValue("path")
	if _, exists := a.broker.Stats(path); !exists {
		httpadmin.Text(w, http.StatusNotFound, fmt.Sprintf("there is no queue %q\n", path))
		return
	}
	n, err := change(path)
	if err != nil {
		httpadmin.Text(w, http.StatusConflict, fmt.Sprintf("stopped after %d messages: %v\n", n, err))
		return
	}
	st, _ := a.broker.Stats(path)
	httpadmin.JSON(w, brokerapi.Removed{Removed: n, Left: st.Messages})
}
