package httpsink

import (
	"slices"
	"testing"
)

func TestTheFieldsOfATemplateAreNamedInBraces(t *testing.T) {
	o := Options{Record: `{{field ".type"}} {{field "{header.tenant}"}}`}
	if got := slices.Sorted(slices.Values(o.TemplateFields())); !slices.Equal(got, []string{"{.type}", "{header.tenant}"}) {
		t.Errorf("got %q", got)
	}
}
