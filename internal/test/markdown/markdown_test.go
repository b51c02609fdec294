package markdown

import (
	"slices"
	"testing"
)

func TestBlocksKeepTheirMarks(t *testing.T) {
	page := Page{t: t, Text: "<!-- needs: curl psql -->\n" +
		"## One\n```sh\na\nb\n```\n<!-- then: c -->\n" +
		"## Two\n<!-- variant: flask -->\n```sh file=run\n<!-- then: quoted -->\n```\n"}
	want := []Block{
		{Language: "sh", Text: "a\nb\n", Line: 3, Variant: AllVariants},
		{Language: "sh", Text: "c\n", Line: 7, Variant: AllVariants, Hidden: true},
		{Language: "sh", Use: "file=run", Text: "<!-- then: quoted -->\n", Line: 10, Variant: "flask"},
	}
	if got := page.Blocks(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := page.Section("One").Code("sh"); !slices.Equal(got, []string{"a\nb\n"}) {
		t.Errorf("the first section shows %q", got)
	}
	if got := page.Needs(); !slices.Equal(got, []string{"curl", "psql"}) {
		t.Errorf("the page needs %q", got)
	}
}
