package setting

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// variableReference matches ${NAME} with forms such as ${NAME:-default} and ${env:NAME}, the $(NAME) of Kubernetes,
// and $NAME at the start of a value.
const variableReference = `\$\{([A-Za-z_]\w*)(?:[:?-][^}]*)?\}|\$\(([A-Z_][A-Z\d_]*)\)|^\[?\$([A-Z_][A-Z\d_]+)(?:[/:\]]|$)`

// placeNames are the last words of the settings that have a path or an address, beside destinationNames.
const placeNames = "file files env dir path paths exclude socket listen seeds from to"

// checkReferences finds each value that seems to expect the expansion of an environment variable. A path or an address
// is refused. Other text, such as a template, may be meant literally, and gets a warning.
func (l *Loader) checkReferences() {
	// As a package variable, it would link package regexp into every program with a drain.
	reference := regexp.MustCompile(variableReference)
	for _, key := range names(l.inputs) {
		in, k := l.inputs[key], l.keys[key]
		found := reference.FindStringSubmatch(fmt.Sprint(in.value))
		mayRunShell := k.isNamed("command")
		if found == nil || mayRunShell {
			continue
		}
		name := cmp.Or(found[1:]...)
		if name != strings.ToUpper(name) { // more likely to be a part of a secret
			name = "…"
		}
		text := "contains ${" + name + "}, but environment variables are not expanded: " + l.insteadOfVariable(key)
		isPlace := k.isNamed(destinationNames) || k.isNamed(placeNames) || key == "sink.s3.prefix"
		switch {
		case isPlace && l.isInEffect(k):
			l.Fault(in.origin, key, errors.New(text))
		case found[1] != "":
			l.Warn(in.origin, key, text)
		}
	}
}

func (l *Loader) insteadOfVariable(key string) string {
	if strings.HasSuffix(key, "_env") {
		return "write only the variable's name"
	}
	if strings.HasSuffix(key, ".headers") && l.keys[l.keys[key].Section()+".header_env"] != nil {
		return "name the variable in header_env, or for a bearer token in token_env"
	}
	if l.keys[key+"_env"] != nil {
		_, name := splitKey(key)
		return "put the whole value in a variable, and name that variable in " + name + "_env"
	}
	if l.set.Prefix == "" || strings.Contains(key, "[") { // the keys of a [[table]] have no variables
		return "write the value itself"
	}
	return "write the value itself, or put the whole value in " + l.set.Variable(key)
}
