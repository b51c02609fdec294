package compattest

import (
	"net/http"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-agent/weir/internal/setting"
)

// Commands returns the facts about a command and all below it, hidden ones too.
func Commands(root *cobra.Command) Facts {
	f := Facts{}
	f.command(root)
	return f
}

func (f Facts) command(c *cobra.Command) {
	name := c.CommandPath()
	f.Add(name, "command")
	for _, alias := range c.Aliases {
		f.Add(name, "alias %s", alias)
	}
	for n := range 4 { // a command without a rule takes no arguments
		if c.Args == nil && n == 0 || c.Args != nil && c.Args(c, slices.Repeat([]string{"x"}, n)) == nil {
			f.Add(name, "takes %d arguments", n)
		}
	}
	var required []string
	visit := func(flag *pflag.Flag) {
		name, kind := name+" --"+flag.Name, flag.Value.Type()
		f.Add(name, "%s", kind)
		if flag.Shorthand != "" {
			f.Add(name, "short -%s", flag.Shorthand)
		}
		if flag.NoOptDefVal != "" && kind != "bool" {
			f.Add(name, "without a value %q", flag.NoOptDefVal)
		}
		// As in Settings, a number other than 0 is tuning.
		if strings.HasPrefix(kind, "string") || !strings.ContainsAny(flag.DefValue, "123456789") {
			f.Add(name, "default %q", flag.DefValue)
		}
		if flag.Annotations[cobra.BashCompOneRequiredFlag] != nil {
			required = append(required, flag.Name)
		}
	}
	c.LocalFlags().VisitAll(visit)
	c.InheritedFlags().VisitAll(visit)
	f.Add(name, "requires the flags %v", required)
	for _, sub := range c.Commands() {
		f.command(sub)
	}
}

// Settings returns the facts about the keys of a configuration.
func Settings(c setting.Sections) Facts {
	f := Facts{}
	for _, k := range setting.Describe(c) {
		f.Add(k.Name, "%s", k.Kind)
		if single := strings.Replace(k.Name, "[]", "", 1); single != k.Name && f[single+": "+k.Kind] {
			continue // the same declaration serves the single section
		}
		// A number is tuning, except for 0, which means off, unlimited or automatic.
		if !k.Number || k.Zero {
			f.Add(k.Name, "default %s", k.Default)
		}
		if k.Number {
			f.Add(k.Name, lowerBound, k.Min)
			f.Add(k.Name, upperBound, k.Max)
		}
		if k.Kind == "string" && k.Choices == nil {
			f.Add(k.Name, "accepts any text")
		}
		for _, choice := range k.Choices {
			f.Add(k.Name, "accepts %q", choice)
		}
		for _, variable := range k.Variables {
			f.Add(k.Name, "variable %s", variable)
		}
		if k.Flag != "" {
			f.Add(k.Name, "flag --%s", k.Flag)
		}
		if k.Reload {
			f.Add(k.Name, "reloads")
		}
	}
	return f
}

// Routes returns the facts about an admin API. api returns the routes of the admin socket if local
// is set, and else those of the TCP port.
func Routes(api func(local bool) http.Handler) Facts {
	f := Facts{}
	for where, local := range map[string]bool{"on the socket": true, "on the port": false} {
		walkPatterns(reflect.ValueOf(api(local)), func(pattern string) {
			// "/" only leads to another ServeMux, and the files of the page are its own business.
			if pattern != "/" && path.Ext(pattern) == "" {
				f.Add(pattern, "%s", where)
			}
		})
	}
	return f
}

// walkPatterns finds the patterns of the ServeMuxes in v. A ServeMux cannot list them, so this reads
// its unexported fields. If net/http changes those, every route is reported as removed.
func walkPatterns(v reflect.Value, found func(pattern string)) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		walkPatterns(v.Elem(), found)
	case reflect.Slice:
		for i := range v.Len() {
			walkPatterns(v.Index(i), found)
		}
	case reflect.Map:
		for _, value := range v.Seq2() {
			walkPatterns(value, found)
		}
	case reflect.Struct:
		if v.Type().PkgPath() != "net/http" {
			return
		}
		if v.Type().Name() == "pattern" {
			found(v.FieldByName("str").String())
			return
		}
		for _, field := range v.Fields() {
			walkPatterns(field, found)
		}
	}
}
