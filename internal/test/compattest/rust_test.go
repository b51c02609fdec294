package compattest

import (
	"html"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	rustLink = regexp.MustCompile(`href="((?:\w+/)*)\w+\.(\w+)\.html"`)
	rustCode = regexp.MustCompile(`(?s)<pre class="rust item-decl">(.*?)</pre>|` +
		`<h[34] class="code-header">(.*?)</h[34]>`)
	rustMarkup  = regexp.MustCompile(`(?s)<summary.*?</summary>|<a href="#" class="tooltip".*?</a>|<[^>]*>`)
	rustItem    = regexp.MustCompile(`^pub (?:\w+ )*(?:fn|const) (\w+)`)
	rustUnnamed = regexp.MustCompile(`([(,] ?)\w+: `)
	rustSelf    = regexp.MustCompile(`\bSelf\b`)
	// Traits that a type lacks, and those that come and go with the compiler.
	rustUnstable = regexp.MustCompile(` (!|Freeze|Structural|Unsafe|Trivial)\w* for `)
)

// The facts come from the pages of rustdoc, whose JSON form needs a nightly compiler.
func TestCompatibleRustClient(t *testing.T) {
	dir := workspace(t, "rust", []string{"cargo"}, "Cargo.toml", "README.md", "src")
	pages := filepath.Join(dir, "target", "doc", "weir")
	must(t, os.RemoveAll(pages))
	runIn(t, dir, "cargo", "doc", "--quiet", "--no-deps", "--all-features", "--target-dir", "target")
	facts, manifest := Facts{}, read(t, filepath.Join(dir, "Cargo.toml"))
	_, features, _ := strings.Cut(manifest, "[features]")
	features, _, _ = strings.Cut(features, "\n[")
	for _, m := range regexp.MustCompile(`(?m)^(\w+) = `).FindAllStringSubmatch(features, -1) {
		facts.Add(m[1], "feature")
	}
	facts.Add("rust-version", "%s", regexp.MustCompile(`rust-version = "(.*)"`).FindStringSubmatch(manifest)[1])
	for _, link := range rustLink.FindAllStringSubmatch(read(t, filepath.Join(pages, "all.html")), -1) {
		name := "weir::" + strings.ReplaceAll(link[1], "/", "::") + link[2]
		page, _, _ := strings.Cut(read(t, filepath.Join(pages, strings.Split(link[0], `"`)[1])), `id="blanket-impl`)
		for _, m := range rustCode.FindAllStringSubmatch(page, -1) {
			text := strings.Join(strings.Fields(html.UnescapeString(rustMarkup.ReplaceAllString(m[1]+m[2], ""))), " ")
			text = strings.NewReplacer("( ", "(", ", )", ")").Replace(text) // as if it were on one line
			if item := rustItem.FindStringSubmatch(text); item != nil {
				// Neither the names of parameters nor the spelling of Self matter.
				text = rustSelf.ReplaceAllString(rustUnnamed.ReplaceAllString(text, "$1"), link[2])
				facts.Add(strings.TrimSuffix(name+"::"+item[1], "::"+link[2]), "%s", text)
			} else if m[1] != "" {
				facts.rustType(name, text)
			} else if strings.Contains(text, " for ") && !rustUnstable.MatchString(text) {
				facts.Add(name, "%s", text)
			}
		}
	}
	Check(t, facts, "client-rust")
}

// rustType adds the facts about the declaration of a struct, an enum or a trait.
func (f Facts) rustType(name, declaration string) {
	head, body, _, _ := enclosed(declaration, "{}")
	f.Add(name, "%s", head)
	body, private := strings.CutSuffix(strings.TrimSpace(body), "/* private fields */")
	var members []string
	for _, member := range split(body, ',') {
		members = append(members, regexp.MustCompile(`\w+`).FindString(strings.TrimPrefix(member, "pub ")))
		f.Add(name+"::"+members[len(members)-1], "%s", member)
	}
	// Users may write all members out, in a literal or a match.
	if slices.Sort(members); !private && !strings.Contains(head, "non_exhaustive") {
		f.Add(name, "has exactly %v", members)
	}
}
