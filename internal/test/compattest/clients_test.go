package compattest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// workspace returns a directory with a fresh copy of some files of a client. What the tools download
// or compile there stays for the next run. It skips the test if a tool is missing.
func workspace(t *testing.T, client string, tools []string, files ...string) string {
	t.Helper()
	testtier.Full(t)
	for _, tool := range tools {
		_, err := exec.LookPath(tool)
		launchtest.Missing(t, err)
	}
	t.Parallel()
	dir := launchtest.Workspace(t, client)
	for _, name := range files {
		from, to := filepath.Join(launchtest.Root(), "clients", client, name), filepath.Join(dir, name)
		must(t, os.RemoveAll(to))
		if filepath.Ext(name) == "" {
			must(t, os.CopyFS(to, os.DirFS(from)))
		} else {
			write(t, to, read(t, from))
		}
	}
	return dir
}

// install runs a command that downloads dependencies, unless it has succeeded with the same manifest.
func install(t *testing.T, dir, manifest, into string, line ...string) {
	t.Helper()
	want, stamp := read(t, filepath.Join(dir, manifest)), filepath.Join(dir, into, ".installed")
	if got, _ := os.ReadFile(stamp); string(got) != want { // missing at first
		must(t, os.RemoveAll(filepath.Join(dir, into)))
		runIn(t, dir, line...)
		write(t, stamp, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

// run runs a command, which must succeed, and returns its standard output.
func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	p := launchtest.Start(t, cmd)
	if err := p.Wait(); err != nil {
		t.Fatalf("%v: %v\n%s%s", cmd, err, p.Out, p.Log)
	}
	return p.Out.String()
}

func runIn(t *testing.T, dir string, line ...string) string {
	t.Helper()
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Dir = dir
	return run(t, cmd)
}

// split splits text at each sep that is outside all brackets, and drops the empty parts.
func split(text string, sep byte) (parts []string) {
	depth, from := 0, 0
	for i := 0; i <= len(text); i++ {
		switch {
		case i == len(text) || text[i] == sep && depth == 0:
			if part := strings.TrimSpace(text[from:i]); part != "" {
				parts = append(parts, part)
			}
			from = i + 1
		case strings.IndexByte("([{<", text[i]) >= 0:
			depth++
		case strings.IndexByte(")]}", text[i]) >= 0 || text[i] == '>' && text[i-1] != '=' && text[i-1] != '-':
			depth--
		}
	}
	return parts
}

// enclosed cuts text around its first open bracket and the one that closes it.
func enclosed(text, brackets string) (before, inside, after string, found bool) {
	from, depth := strings.IndexByte(text, brackets[0]), 0
	for i := from; from >= 0 && i < len(text); i++ {
		if text[i] == brackets[0] {
			depth++
		} else if text[i] == brackets[1] {
			if depth--; depth == 0 {
				return strings.TrimSpace(text[:from]), text[from+1 : i], strings.TrimSpace(text[i+1:]), true
			}
		}
	}
	return text, "", "", false
}

func TestCompatiblePythonClient(t *testing.T) {
	dir := workspace(t, "python", []string{"python3"}, "src")
	Check(t, pythonFacts(t, "python3", dir, "weir"), "client-python")
}

func TestCompatiblePythonWeidaClient(t *testing.T) {
	dir := workspace(t, "python-weida", []string{"python3"}, "pyproject.toml", "README.md", "src")
	install(t, dir, "pyproject.toml", "venv", "sh", "-c", "python3 -m venv venv && venv/bin/pip install -q --no-compile .")
	Check(t, pythonFacts(t, filepath.Join(dir, "venv/bin/python"), dir, "weida"), "client-python-weida")
}

// pythonFacts lists the public names of a package in dir/src.
func pythonFacts(t *testing.T, python, dir, name string) Facts {
	facts := Facts{}
	listing := runIn(t, ".", python, "-B", "testdata/python_names.py", filepath.Join(dir, "src"), name)
	for l := range strings.Lines(listing) {
		name, meaning, _ := strings.Cut(l, ": ")
		facts.Add(name, "%s", meaning)
	}
	return facts
}

func TestCompatibleJavaClient(t *testing.T) {
	dir := workspace(t, "java", []string{"mvn", "javac", "javap"}, "pom.xml", "src")
	install(t, dir, "pom.xml", "jars", "mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=jars")
	classes := t.TempDir()
	const quick = "-J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC"
	runIn(t, dir, "sh", "-c", `javac $0 -proc:none -cp 'jars/*' -d "$1" $(find src/main -name '*.java')`,
		quick, classes)
	listing := runIn(t, classes, "sh", "-c", `javap $0 -protected -constants $(find . -name '*.class')`, quick)
	facts, hidden := Facts{}, map[string]bool{}
	listing = strings.ReplaceAll(listing, "io.github.weiragent.", "") // a class in another package keeps its prefix
	declarations := regexp.MustCompile(`(?m)^(.*?(?:class|interface)) (\S+)(.*) \{\n((?:  .*\n)*)\}`).
		FindAllStringSubmatch(listing, -1)
	for _, d := range declarations {
		hidden[d[2]] = !strings.HasPrefix(d[1], "public")
	}
	for _, d := range declarations {
		kind, class, parents, members := d[1], d[2], d[3], d[4]
		if outer, _, _ := strings.Cut(class, "$"); hidden[class] || hidden[outer] {
			continue
		}
		facts.Add(class, "%s", kind)
		facts.Implies(class, "%s", strings.Replace(kind, "public class", "public final class", 1))
		for _, parent := range split(strings.NewReplacer(" extends ", ",", " implements ", ",").Replace(parents), ',') {
			facts.Add(class, "is a %s", parent)
		}
		var abstract []string
		for _, member := range split(members, ';') {
			// Overloads share a name. Locking is not part of a signature.
			member = strings.Replace(member, "synchronized ", "", 1)
			name := regexp.MustCompile(`([\w$]+)(\(| = |$)`).FindStringSubmatch(member)[1]
			if strings.Contains(member, "abstract ") {
				abstract = append(abstract, member)
			}
			facts.Add(class+"."+name, "%s", member)
		}
		if slices.Sort(abstract); abstract != nil {
			facts.Add(class, "is implemented with %v", abstract)
		}
	}
	Check(t, facts, "client-java")
}

func TestCompatibleCClient(t *testing.T) {
	dir, facts := workspace(t, "c", []string{"gcc"}, "weir.h"), Facts{}
	// The compiler spells each prototype without the names of its parameters.
	runIn(t, dir, "gcc", "-fsyntax-only", "-aux-info", "prototypes", "weir.h")
	for _, m := range regexp.MustCompile(`extern (.*\b(weir_\w+) \(.*);`).
		FindAllStringSubmatch(read(t, filepath.Join(dir, "prototypes")), -1) {
		facts.Add(m[2], "%s", m[1])
	}
	var constants []string
	for _, m := range regexp.MustCompile(`(?m)^#define (WEIR_\w+)(.*)`).
		FindAllStringSubmatch(runIn(t, dir, "gcc", "-E", "-dM", "weir.h"), -1) {
		if facts.Add(m[1], "macro"); regexp.MustCompile(`^ [^"]+$`).MatchString(m[2]) { // a number
			constants = append(constants, m[1])
		}
	}
	header := regexp.MustCompile(`(?m)^#.*`).ReplaceAllString(runIn(t, dir, "gcc", "-E", "-P", "weir.h"), "")
	for _, declaration := range split(header, ';') {
		kind, body, name, braces := enclosed(declaration, "{}")
		switch {
		case !regexp.MustCompile(`(?i)weir_`).MatchString(declaration): // from a system header
		case braces && strings.Contains(kind, "enum"):
			for _, value := range split(body, ',') {
				constants = append(constants, strings.Fields(value)[0])
				facts.Add(strings.Fields(value)[0], "in enum %s", name)
			}
		case braces:
			facts.Add(name, "%s", kind)
			for i, field := range split(body, ';') { // the order matters to initializers
				facts.Add(fmt.Sprintf("%s field %02d", name, i+1), "%s", field)
			}
		case strings.HasPrefix(declaration, "typedef"):
			facts.Add(regexp.MustCompile(`weir_\w+`).FindString(declaration), "%s", declaration)
		}
	}
	program := "#include <stdio.h>\n#include \"weir.h\"\nint main(void) {\n"
	for _, name := range constants {
		program += `printf("%lld\n", (long long)(` + name + "));\n"
	}
	write(t, filepath.Join(dir, "values.c"), program+"}\n")
	for i, value := range strings.Fields(runIn(t, dir, "sh", "-c", "gcc -o values values.c && ./values")) {
		facts.Add(constants[i], "equals %s", value)
	}
	Check(t, facts, "client-c")
}
