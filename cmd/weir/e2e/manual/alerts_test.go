package manual

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestEachAlertLinksToASectionOfTheManual(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile("../../../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	rules := read("deploy/prometheus/weir.rules.yml") + read("deploy/prometheus/weida.rules.yml")
	links := regexp.MustCompile(`runbook_url: \S+/blob/main/([^#\s]+)#?(\S*)`).FindAllStringSubmatch(rules, -1)
	if alerts := strings.Count(rules, "- alert:"); len(links) != alerts {
		t.Errorf("%d links for %d alerts", len(links), alerts)
	}
	for _, link := range links {
		page := strings.ReplaceAll(strings.ToLower(read(link[1])), " ", "-")
		if link[2] != "" && !strings.Contains(page, "#-"+link[2]+"\n") {
			t.Errorf("%s has no section %s", link[1], link[2])
		}
	}
}
