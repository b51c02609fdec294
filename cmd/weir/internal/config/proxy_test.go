package config

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"golang.org/x/net/http/httpproxy"
)

func TestTheProxyIsNamedWithoutItsPassword(t *testing.T) {
	cfg := mustLoadText(t, "[sink]\ntype = 'http'\n[sink.http]\nurl = 'https://api.invalid/{?.order}'")
	const named, invalid = "requests to api.invalid go through the proxy http://proxy:3128", "HTTPS_PROXY is not"
	for _, tc := range []struct{ proxy, noProxy, want string }{
		{"", "", "[] []"},
		{"proxy:3128", "", named},
		{"http://u:hunter%232@proxy:3128/", "", named},
		{"http://u:hunter@2@proxy:3128", "", named},
		{"http://proxy:3128", ".invalid", "[] []"},
		{"http://u:hunter%zz@proxy:3128", "", invalid},
		{"http://u:hunter#2@proxy:3128", "", invalid},
		{"http://hunter:123/4@proxy:3128", "", invalid},
		{`http://CORP\u:hunter2@proxy:3128`, "", invalid},
		{"htp://proxy:3128", "", invalid},
		{"http:/proxy:3128", "", invalid},
		{"http//proxy:3128", "", invalid},
	} {
		proxyFor := (&httpproxy.Config{HTTPSProxy: tc.proxy, NoProxy: tc.noProxy}).ProxyFunc()
		e := environment{
			getenv:   func(name string) string { return map[string]string{"HTTPS_PROXY": tc.proxy}[name] },
			proxyFor: func(r *http.Request) (*url.URL, error) { return proxyFor(r.URL) },
		}
		got := fmt.Sprint(e.proxiesOf(cfg.AllSinks()[0]))
		if !strings.Contains(got, tc.want) || strings.Contains(got, "hunter") {
			t.Errorf("%s: %s, want %s", tc.proxy, got, tc.want)
		}
	}
}

func TestAnInvalidProxyVariableIsRefused(t *testing.T) {
	for url, isRefused := range map[string]bool{"https://api.invalid/": true, "http://api.invalid/": false, "https://[::1]/": false} {
		_, err := loadWithVariables("sink.http.url = '"+url+"'", "HTTPS_PROXY=http://u:hunter#2@proxy:3128")
		got := fmt.Sprint(err)
		if strings.Contains(got, "HTTPS_PROXY is not a proxy URL") != isRefused || strings.Contains(got, "hunter") {
			t.Errorf("%s: %v", url, err)
		}
	}
}
