package config

import "testing"

// A route from before the paths changed may hold requests for several sinks.
func TestAReplayTakesARouteOnlyIfAllOfItIsForTheSink(t *testing.T) {
	c := Config{Sinks: []Sink{
		{Name: "vendor", Source: []string{"http"}, Paths: []string{"/events"}},
		{Name: "archive", Source: []string{"http", Socket}, Paths: []string{"/audit"}},
	}}
	for r, want := range map[Route]Routing{
		{Source: "http", Path: "/events"}:    Routed,
		{Source: "http", Path: "/events/eu"}: Routed,
		{Source: "http", Path: "/audit"}:     Elsewhere,
		{Source: Socket}:                     Elsewhere,
		{Source: "http"}:                     Unrouted,
		{Source: "http", Except: "/audit"}:   Unrouted,
		{Source: "http", Path: "/former"}:    Unrouted,
	} {
		if got := c.RoutingOf(&c.Sinks[0], r); got != want {
			t.Errorf("%+v has the routing %d, want %d", r, got, want)
		}
	}
}
