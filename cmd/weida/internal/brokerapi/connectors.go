package brokerapi

// The values of Connector.Status.Phase.
const (
	Pending  = "pending"
	Ready    = "ready"
	Degraded = "degraded"
)

// Connector is an element of /api/v1/connectors. A cluster adds further fields.
type Connector struct {
	Connector struct {
		Generation uint64 `json:"generation"`
		Spec       struct {
			Name   string `json:"name"`
			Queue  string `json:"queue"`
			From   string `json:"from,omitempty"`
			To     string `json:"to,omitempty"`
			Listen bool   `json:"listen,omitempty"`
			Lossy  bool   `json:"lossy,omitempty"`
		} `json:"spec"`
	} `json:"connector"`
	Status struct {
		ObservedGeneration uint64 `json:"observed_generation"`
		Phase              string `json:"phase"`
		Owner              string `json:"owner,omitempty"`
		Reason             string `json:"reason,omitempty"`
	} `json:"status"`
}

// Ready reports whether messages can flow.
func (c *Connector) Ready() bool {
	return c.Status.Phase == Ready && c.Status.ObservedGeneration == c.Connector.Generation
}

// State describes the connector's status in a few words.
func (c *Connector) State() string {
	switch s := c.Status; {
	case c.Ready() && s.Owner != "":
		return Ready + " on " + s.Owner
	case c.Ready():
		return Ready
	case s.Reason != "":
		return s.Phase + ": " + s.Reason
	default:
		return Pending
	}
}
