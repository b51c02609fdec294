package storedhttp

import "testing"

func TestATargetLosesOnlyTheCredentialsThatAreNotListed(t *testing.T) {
	for target, want := range map[string]string{
		"/in":                                "/in",
		"/in?":                               "/in?",
		"/in?api_key=a":                      "/in",
		"/in?z=%7e&DD-API-KEY=a&a=1&token=b": "/in?z=%7e&a=1",
		"/in?key=1&author=2&page_token=3":    "/in?key=1&author=2&page_token=3",
		"/in?access_token=a&apiKey=b":        "/in?access_token=a",
	} {
		if got := TargetWithoutCredentials(target, []string{"Access_Token"}); got != want {
			t.Errorf("%s: got %s, want %s", target, got, want)
		}
	}
}
