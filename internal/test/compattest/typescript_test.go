package compattest

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestCompatibleTypeScriptClient(t *testing.T) { checkTypeScript(t, "typescript") }

func TestCompatibleTypeScriptWeidaClient(t *testing.T) { checkTypeScript(t, "typescript-weida") }

// The facts come from the declaration files that the package's entry points lead to.
func checkTypeScript(t *testing.T, client string) {
	dir := workspace(t, client, []string{"node", "npm"},
		".npmrc", "package.json", "package-lock.json", "tsconfig.json", "src")
	install(t, dir, "package-lock.json", "node_modules", "npm", "ci", "--silent", "--ignore-scripts")
	must(t, os.RemoveAll(filepath.Join(dir, "dist")))
	runIn(t, dir, "npx", "--no-install", "tsc", "--emitDeclarationOnly", "--removeComments")
	var manifest struct {
		Name    string
		Exports map[string]struct{ Types string }
	}
	must(t, json.Unmarshal([]byte(read(t, filepath.Join(dir, "package.json"))), &manifest))
	delete(manifest.Exports, "./codec") // it serves the conformance tests, and is not promised
	facts := Facts{}
	for entry, files := range manifest.Exports {
		for name, declarations := range exportsOf(t, filepath.Join(dir, files.Types)) {
			for _, d := range declarations {
				facts.typeScript(manifest.Name+entry[1:]+" "+name, d)
			}
		}
	}
	Check(t, facts, "client-"+client)
}

var (
	tsDeclaration = regexp.MustCompile(`^export (default )?(?:declare )?((?:abstract )?\w+) (\w+)(?s:(.*))`)
	tsReexport    = regexp.MustCompile(`^export (?:type )?\{(.*)\} from "(.*)\.js"`)
	tsMember      = regexp.MustCompile(`^((?:\w+ )*)([\w#]+|\[.*?\])(\??)(?s:(.*))`)
)

// exportsOf returns the declarations of a .d.ts file by exported name, each as "KIND REST" without
// the name.
func exportsOf(t *testing.T, file string) map[string][]string {
	t.Helper()
	all := map[string][]string{}
	for _, statement := range split(strings.ReplaceAll(read(t, file), "\n}\n", "\n};\n"), ';') {
		if m := tsReexport.FindStringSubmatch(statement); m != nil {
			from := exportsOf(t, filepath.Join(filepath.Dir(file), m[2]+".d.ts"))
			for _, item := range split(m[1], ',') {
				names := strings.Fields(strings.TrimPrefix(item, "type ")) // NAME, or NAME as OTHER
				all[names[len(names)-1]] = from[names[0]]
			}
		} else if m := tsDeclaration.FindStringSubmatch(statement); m != nil {
			name := strings.TrimSpace(cmp.Or(m[1], m[3]))
			all[name] = append(all[name], m[2]+" "+m[4])
		} else if strings.HasPrefix(statement, "export") && statement != "export {}" {
			t.Fatalf("%s: teach this test the statement %q", file, statement)
		}
	}
	return all
}

// typeScript adds the facts about a declaration or a member.
func (f Facts) typeScript(name, declaration string) {
	kind, rest, _ := strings.Cut(declaration, " ")
	head, body, tail, braces := enclosed(declaration, "{}")
	switch {
	case kind == "function" || kind == "method":
		// Each parameter is a fact, so that an optional one can be added.
		generics, parameters, result, _ := enclosed(declaration, "()")
		required := 0
		for i, parameter := range split(parameters, ',') {
			label, text, _ := strings.Cut(parameter, ":")
			if strings.HasPrefix(label, "...") {
				text = "any number from" + text
			} else if !strings.HasSuffix(label, "?") {
				required++
			}
			f.Add(name, "parameter %d is %s", i+1, text)
		}
		f.Add(name, "%s with %d required parameters, returns %s", generics, required, strings.TrimPrefix(result, ":"))
	case braces && tail == "" && kind != "type" && kind != "property":
		f.Add(name, "%s", strings.TrimSuffix(head, ":"))
		var required []string
		for _, member := range split(body, ';') {
			m := tsMember.FindStringSubmatch(member)
			if m[2] == "#private" || strings.Contains(m[1], "private") {
				continue
			}
			if m[3] == "" && kind == "interface" {
				required = append(required, m[2])
			}
			if m[1] != "" || m[3] != "" {
				f.Add(name+"."+m[2], "%s", m[1]+strings.Replace(m[3], "?", "optional", 1))
			}
			if strings.HasPrefix(m[4], "(") || strings.HasPrefix(m[4], "<") {
				f.typeScript(name+"."+m[2], "method "+m[4])
			} else {
				f.typeScript(name+"."+m[2], "property "+strings.TrimPrefix(m[4], ":"))
			}
		}
		if slices.Sort(required); kind == "interface" {
			f.Add(name, "is implemented with %v", required)
		}
	default:
		f.Add(name, "%s %s", kind, strings.TrimPrefix(rest, ":"))
	}
}
