package setting

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

// A secret easily ends up in the wrong variable, such as a database's URL in the one for the sink's type. Errors often
// go to a CI log, so none repeats the value of a variable. The code that checks a value need not know its origin.

// quotedText matches what the verb %q prints.
const quotedText = `"(?:[^"\\]|\\.)+"`

// pathNames are the last words of the settings that name one file or directory.
const pathNames = "file dir path socket"

var errNotAPath = errors.New("must be a path, but looks like a URL or the content of a file")

// IsMisplaced reports whether text, which was given as a path, is evidently a URL or the content of a file instead. No
// error may show such a text.
func IsMisplaced(text string) bool {
	hasLines := strings.Contains(strings.TrimSpace(text), "\n")
	isTOML := strings.Contains(text, "=") && strings.ContainsAny(text, `"'`)
	return looksLikeAddress(text) || hasLines || isTOML || strings.Contains(text, "-----BEGIN")
}

// refuseMisplaced reports the paths that are misplaced, before an error of the file system can quote them.
func (l *Loader) refuseMisplaced() {
	for _, key := range names(l.inputs) {
		in := l.inputs[key]
		if text, isText := in.value.(string); isText && l.keys[key].isNamed(pathNames) && IsMisplaced(text) {
			l.Fault(in.origin, key, errNotAPath)
		}
	}
}

// conceal removes from the faults, and from Values, each refused value that may be a secret.
func (l *Loader) conceal() {
	quoted := regexp.MustCompile(quotedText)
	for _, f := range l.all {
		in, isGiven := l.inputs[f.Key]
		if !isGiven {
			continue
		}
		k, given := l.keys[f.Key], fmt.Sprint(in.value)
		hasLogin := looksLikeAddress(given) && strings.ContainsAny(given, "@=")
		if RankOf(in.origin) != FromVariable && !hasLogin {
			continue
		}
		// A message may mention a plain word for other reasons.
		isPlain := !looksLikeAddress(given) && !strings.ContainsAny(given, " \n=")
		isChoice := k.oneOf != nil && k.check() == nil
		text := f.Err.Error()
		if !isChoice {
			text = quoted.ReplaceAllStringFunc(text, func(part string) string { return hideIfIn(given, part) })
		}
		if !isPlain {
			text = strings.ReplaceAll(text, given, hidden)
		}
		if text != f.Err.Error() || errors.Is(f.Err, errNotAPath) {
			f.Err = errors.New(text)
			k.isRefused = true
		}
	}
}

// hideIfIn returns a placeholder if the quoted text is a part of value.
func hideIfIn(value, quoted string) string {
	text, err := strconv.Unquote(strings.ReplaceAll(quoted, "\n", `\n`))
	text = strings.Trim(text, "{.}") // Advice may repeat the value as a field.
	if err == nil && text != "" && strings.Contains(strings.ToLower(value), strings.ToLower(text)) {
		return hidden
	}
	return quoted
}

// SecretVariables returns the names of the environment variables that hold the configuration's secrets. That includes
// a variable with the same value, like the DATABASE_URL from which a shell has set another one.
func (l *Loader) SecretVariables() (variables []string) {
	secrets := map[string]bool{l.Getenv(l.set.TextVariable()): true}
	l.addSecrets(secrets)
	for _, pair := range l.env {
		if name, value, _ := strings.Cut(pair, "="); value != "" && secrets[value] {
			variables = append(variables, name)
		}
	}
	return variables
}

func (l *Loader) addSecrets(secrets map[string]bool) {
	for key, in := range l.inputs {
		k := l.keys[key]
		if k.show != nil && !k.isNamed("file files env") && RankOf(in.origin) == FromVariable {
			value := l.Getenv(in.origin)
			secrets[value] = secrets[value] || k.show(value) != value
		}
		if !k.isNamed("env") {
			continue
		}
		if k.field.Kind() == reflect.String {
			secrets[l.Getenv(k.field.String())] = true
			continue
		}
		for _, name := range k.field.Seq2() {
			secrets[l.Getenv(name.String())] = true
		}
	}
	for _, parts := range l.parts {
		for _, part := range parts {
			part.addSecrets(secrets)
		}
	}
}
