package setting

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

type fromVariables struct {
	list  []string
	table map[string]string
	name  string
}

func (c *fromVariables) Declare(s *Set) {
	s.Prefix = "APP_"
	section := s.Section("a", "")
	section.Texts("list", &c.list, nil, "")
	section.Map("table", &c.table, "").Secret()
	section.Text("name", &c.name, "", "")
}

func (*fromVariables) Check(*Loader) {}

func TestAListThatOnlyBeginsLikeAnArrayIsSplitAtItsCommas(t *testing.T) {
	for _, text := range []string{"[::1]:80,[::2]:80", "[12]", "[ab]*.log", `["a"],b`, "[\"a\"]\nb = 1"} {
		var c fromVariables
		err := Load(&c, Source{Env: []string{"APP_A_LIST=" + text}}).Err()
		if err != nil || !slices.Equal(c.list, strings.Split(text, ",")) {
			t.Errorf("%s: %q, %v", text, c.list, err)
		}
	}
}

func TestAnInvalidTableIsRefusedWithoutItsText(t *testing.T) {
	for _, text := range []string{
		"ZQ", `{ a = "ZQ"`, `{"a": ["ZQ"]}`, `a="ZQ"`, "a=ZQ,a=ZQ", "a=ZQ, ZQ", "=ZQ", "{ a = \"ZQ\" }\nb = 1",
		"{ a = " + strings.Repeat("[", 100_000), "a=" + strings.Repeat("ZQ", maxFileBytes),
	} {
		err := Load(new(fromVariables), Source{Env: []string{"APP_A_TABLE=" + text}}).Err()
		if err == nil || !strings.HasPrefix(err.Error(), "APP_A_TABLE: a.table: ") || strings.Contains(err.Error(), "ZQ") {
			t.Errorf("%.40s: %v", text, err)
		}
	}
}

func TestTheTextInAVariableStandsForAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "app.toml")
	if err := os.WriteFile(file, []byte(`a.name = "file"`), 0o600); err != nil {
		t.Fatal(err)
	}
	const text = "APP_CONFIG_TEXT=[a]\nname = \"text\""
	for want, src := range map[string]Source{
		"text":     {Env: []string{text}},
		"variable": {Env: []string{"APP_A_NAME=variable", text}},
		"file":     {Env: []string{text}, File: file},
	} {
		var c fromVariables
		if err := Load(&c, src).Err(); err != nil || c.name != want {
			t.Errorf("got %q, %v, want %q", c.name, err, want)
		}
	}
	err := Load(new(fromVariables), Source{Env: []string{text + "\nnmae = 1"}}).Err()
	if err == nil || !strings.HasPrefix(err.Error(), "APP_CONFIG_TEXT:3: a.nmae: unknown key") {
		t.Errorf("a fault in the text: %v", err)
	}
}
