// Package markdown reads the sections and code blocks of the manual for the tests that run them. CONTRIBUTING.md,
// "Writing a page of the manual", describes the marks.
package markdown

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// AllVariants is the variant of a block that every reader follows.
const AllVariants = "all"

// A Block is a fenced code block, or a hidden check of the form <!-- then: COMMAND -->, whose language is sh.
type Block struct {
	Language string
	// Use follows the language in the fence, as "file=NAME" and "output" do.
	Use  string
	Text string
	// Line is that of the opening fence, counting from 1.
	Line int
	// Variant is set by the last <!-- variant: NAME -->.
	Variant string
	Hidden  bool
}

// Blocks returns the blocks of a text in order.
func Blocks(text string) []Block {
	var blocks []Block
	inside := false
	variant := AllVariants
	for i, line := range strings.Split(text, "\n") {
		info, isFence := strings.CutPrefix(line, "```")
		check, isCheck := mark(line, "then")
		name, isVariant := mark(line, "variant")
		switch {
		case isFence && inside:
			inside = false
		case isFence:
			language, use, _ := strings.Cut(info, " ")
			blocks = append(blocks, Block{Language: language, Use: use, Line: i + 1, Variant: variant})
			inside = true
		case inside:
			blocks[len(blocks)-1].Text += line + "\n"
		case isVariant:
			variant = name
		case isCheck:
			hidden := Block{Language: "sh", Text: check + "\n", Line: i + 1, Variant: variant, Hidden: true}
			blocks = append(blocks, hidden)
		}
	}
	return blocks
}

// mark parses a line of the form <!-- KIND: VALUE -->.
func mark(line, kind string) (value string, found bool) {
	value, found = strings.CutPrefix(line, "<!-- "+kind+": ")
	return strings.TrimSuffix(value, " -->"), found
}

// Section returns the text between a second-level heading and the next.
func Section(text, heading string) (section string, found bool) {
	_, rest, found := strings.Cut("\n"+text, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(rest, "\n## ")
	return section, found
}

// A Page is a file or one of its sections. Its methods fail the test if it lacks what they look for.
type Page struct {
	Text string

	t    testing.TB
	name string
}

// Read returns the page in a file.
func Read(t testing.TB, file string) Page {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return Page{Text: string(text), t: t, name: file}
}

// Section returns the part under a second-level heading.
func (p Page) Section(heading string) Page {
	p.t.Helper()
	text, found := Section(p.Text, heading)
	if !found {
		p.t.Fatalf("%s has no section %q", p.name, heading)
	}
	return Page{Text: text, t: p.t, name: p.name + ", " + heading}
}

// Blocks returns all blocks, also the hidden ones.
func (p Page) Blocks() []Block { return Blocks(p.Text) }

// Code returns the text of each visible block in one of the languages. There is at least one.
func (p Page) Code(languages ...string) []string {
	p.t.Helper()
	var texts []string
	for _, block := range p.Blocks() {
		if !block.Hidden && slices.Contains(languages, block.Language) {
			texts = append(texts, block.Text)
		}
	}
	if len(texts) == 0 {
		p.t.Fatalf("%s has no block in %v", p.name, languages)
	}
	return texts
}

// Needs returns the programs that the page lists in <!-- needs: PROGRAM PROGRAM -->.
func (p Page) Needs() []string {
	for line := range strings.SplitSeq(p.Text, "\n") {
		if programs, found := mark(line, "needs"); found {
			return strings.Fields(programs)
		}
	}
	return nil
}
