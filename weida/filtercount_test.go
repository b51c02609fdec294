package weida

import (
	"testing"
	"testing/synctest"
)

func TestFiltersAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := inprocRig(t)
		l := r.runtime(Options{}).Listener()
		url := must1(l.BindInproc(t.Name()))(t).URL("/news")
		publisher := must1(l.Publisher("/news"))(t)
		var s *Subscriber
		for range 2 {
			s = r.runtime(Options{}).Subscriber(ClientTLS{})
			for _, filter := range []string{"a", "b", "a"} {
				check(t, s.Subscribe(filter))
			}
			connect(t, s, url)
		}
		s.Unsubscribe("b")
		synctest.Wait()
		if publisher.FilterCount() != 3 || s.FilterCount() != 1 {
			t.Errorf("the publisher counts %d and the subscriber %d; want 3 and 1", publisher.FilterCount(), s.FilterCount())
		}
	})
}
