package queue_test

import (
	"testing"

	"github.com/weir-agent/weir/weida"
)

// settle processes the next n deliveries of a plain subscriber.
func (r *rig) settle(s *weida.Subscriber, n int) {
	r.Helper()
	for range n {
		in, err := s.Recv(r.briefly())
		r.must(err)
		body, err := in.Collect(10)
		r.must(err)
		in.Settle(len(body))
	}
}

// Each subscriber starts with a limit of 10 on the topic "a", and has processed 7 of its 50 messages.
func TestASubscribersCreditSurvivesReconnects(t *testing.T) {
	for name, scenario := range map[string]func(r *rig, s *weida.Subscriber){
		"only the unused credit carries over": func(r *rig, s *weida.Subscriber) {
			r.reconnect()
			r.wantQueue("/q", 43, 3)
			r.settle(s, 2)
			r.reconnect()
			r.settle(s, 1)
			r.reconnect()
			r.wantQueue("/q", 40, 0)
		},
		"the application keeps counting": func(r *rig, s *weida.Subscriber) {
			r.reconnect()
			r.must(s.Grant("a", 12))
			r.must(s.Grant("a", 11))
			r.wantQueue("/q", 43, 5)
		},
		"it grants during the outage": func(r *rig, s *weida.Subscriber) {
			r.down()
			r.wantError(s.Grant("a", 12), weida.ErrNotConnected, "")
			r.up()
			r.wantQueue("/q", 43, 5)
		},
		"it repeats its grant on each link": func(r *rig, s *weida.Subscriber) {
			for range 2 {
				r.reconnect()
				r.must(s.Grant("a", 10))
				r.wantQueue("/q", 43, 10)
			}
		},
		"it restarts its count after the first deliveries": func(r *rig, s *weida.Subscriber) {
			r.reconnect()
			r.settle(s, 3)
			for limit := range uint64(3) {
				r.must(s.Grant("a", limit+1))
				r.settle(s, 1)
			}
			r.wantQueue("/q", 37, 0)
		},
		"each filter has its own credit": func(r *rig, s *weida.Subscriber) {
			r.settle(s, 3)
			r.fill("/q", "b", 10)
			r.must(s.Subscribe("b"))
			r.must(s.Grant("b", 5))
			r.settle(s, 1)
			r.reconnect()
			r.wantQueue("/q", 49, 4)
		},
		"each address has its own credit": func(r *rig, s *weida.Subscriber) {
			r.fill("/dead", "a", 20)
			r.must(s.Connect(r.Context(), r.binding.URL("/dead")))
			r.wantQueue("/dead", 20, 0)
			r.must(s.Grant("a", 10))
			r.reconnect()
			r.wantQueue("/q", 43, 3)
			r.wantQueue("/dead", 20, 10)
		},
		"unsubscribing discards the credit": func(r *rig, s *weida.Subscriber) {
			r.down()
			s.Unsubscribe("a")
			r.must(s.Subscribe("a"))
			r.up()
			r.wantQueue("/q", 43, 0)
		},
		"disconnecting discards the credit": func(r *rig, s *weida.Subscriber) {
			r.must(s.Disconnect(r.binding.URL("/q")))
			r.must(s.Connect(r.Context(), r.binding.URL("/q")))
			r.wantQueue("/q", 43, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(r *rig) {
				r.fill("/q", "a", 50)
				s := r.clients.Subscriber(weida.ClientTLS{})
				r.must(s.Subscribe("a"))
				r.must(s.Connect(r.Context(), r.binding.URL("/q")))
				r.must(s.Grant("a", 10))
				r.settle(s, 7)
				scenario(r, s)
			})
		})
	}
}

// Two goroutines race to close a link, so the test uses many links.
func TestReleaseNeverCostsAnAttempt(t *testing.T) {
	simulate(t, func(r *rig) {
		const links = 8
		r.fill("/once", "", links)
		s := r.clients.Subscriber(weida.ClientTLS{})
		r.must(s.Subscribe(""))
		for range links {
			r.must(s.Connect(r.Context(), r.bind(r.network.Listen()).URL("/once")))
		}
		r.must(s.Grant("", 1))
		for range links {
			_, err := s.Recv(r.Context())
			r.must(err)
		}
		r.wantQueue("/once", links, links)
		s.Release()
		r.wantQueue("/once", links, 0)
	})
}
