package setting

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/base/units"
)

var durationType = reflect.TypeFor[time.Duration]()

// set stores v in the field. v is a TOML value, or a string from a variable or flag. If the key is
// secret, the error does not include v.
func (k *Key) set(v any) error {
	var err error
	if k.bytes {
		err = setSize(k.field, v)
	} else {
		err = set(k.field, v)
	}
	if err != nil && k.show != nil { // a value of the wrong type may still be a secret
		return errors.New("has a value of the wrong type")
	}
	return err
}

func set(field reflect.Value, v any) error {
	text, isText := v.(string)
	if field.Type() == durationType {
		if !isText {
			return fmt.Errorf(`%v is not a duration: write it with a unit, like "200ms", "30s" or "5m"`, v)
		}
		d, err := units.ParseDuration(text)
		field.SetInt(int64(d))
		return err
	}
	switch field.Kind() {
	case reflect.String:
		if !isText {
			return fmt.Errorf("%v is not a string: put it in quotes", v)
		}
		field.SetString(text)
		return nil
	case reflect.Bool:
		return setBool(field, v)
	case reflect.Int, reflect.Uint32:
		return setInt(field, v)
	case reflect.Float64:
		return setRate(field, v)
	case reflect.Slice:
		return setList(field, v)
	case reflect.Map:
		return setMap(field, v)
	}
	return fmt.Errorf("a field of kind %s cannot be configured", field.Kind())
}

func setSize(field reflect.Value, v any) error {
	switch v := v.(type) {
	case int64:
		return storeInt(field, v)
	case string:
		n, err := units.ParseSize(v)
		if err != nil {
			return err
		}
		return storeInt(field, n)
	}
	return fmt.Errorf(`%v is not a size: write it like 4096 or "64MiB"`, v)
}

func setBool(field reflect.Value, v any) error {
	switch v := v.(type) {
	case bool:
		field.SetBool(v)
		return nil
	case string:
		if b, err := strconv.ParseBool(v); err == nil {
			field.SetBool(b)
			return nil
		}
	}
	return fmt.Errorf("%s is not true or false", literal(v))
}

// literal returns v for an error. A string is quoted, which is how Loader.conceal finds it.
func literal(v any) string {
	if text, isText := v.(string); isText {
		return strconv.Quote(text)
	}
	return fmt.Sprint(v)
}

func setInt(field reflect.Value, v any) error {
	n, ok := v.(int64)
	if text, isText := v.(string); isText {
		var err error
		n, err = strconv.ParseInt(text, 10, 64)
		ok = err == nil
	}
	if !ok {
		return fmt.Errorf("%s is not a whole number", literal(v))
	}
	if field.Kind() == reflect.Uint32 {
		if n < 0 || n > math.MaxUint32 {
			return fmt.Errorf("%d is out of range", n)
		}
		field.SetUint(uint64(n))
		return nil
	}
	return storeInt(field, n)
}

// storeInt refuses a value that an int would truncate in a 32-bit program.
func storeInt(field reflect.Value, n int64) error {
	if field.OverflowInt(n) {
		return fmt.Errorf("%d is out of range for this 32-bit build: use at most %d", n, math.MaxInt32)
	}
	field.SetInt(n)
	return nil
}

func setList(field reflect.Value, v any) error {
	var items []any
	switch v := v.(type) {
	case []any:
		items = v
	case string: // from a variable or flag
		for s := range strings.SplitSeq(v, ",") {
			if s = strings.TrimSpace(s); s != "" {
				items = append(items, s)
			}
		}
	default:
		return fmt.Errorf("%v is not a list", v)
	}
	list := reflect.MakeSlice(field.Type(), len(items), len(items))
	for i, it := range items {
		if err := set(list.Index(i), it); err != nil {
			return err
		}
	}
	field.Set(list)
	return nil
}

func setMap(field reflect.Value, v any) error {
	table, ok := v.(map[string]any)
	if !ok {
		return fmt.Errorf("%v is not a table of strings", v)
	}
	m := reflect.MakeMap(field.Type())
	for key, item := range table {
		text, ok := item.(string)
		if !ok {
			return fmt.Errorf("%s: %v is not a string: put it in quotes", key, item)
		}
		m.SetMapIndex(reflect.ValueOf(key), reflect.ValueOf(text))
	}
	field.Set(m)
	return nil
}

// text formats n with the key's unit.
func (k *Key) text(n int64) string {
	switch {
	case k.field.Type() == durationType:
		return units.FormatDuration(time.Duration(n))
	case k.bytes:
		return units.FormatSize(n)
	}
	return strconv.FormatInt(n, 10)
}

const hidden = "(hidden)"

// value returns the value in TOML syntax, with secrets redacted.
func (k *Key) value() string {
	if k.isRefused {
		return quote(hidden)
	}
	return k.format(k.field, k.show)
}

// full returns the value in TOML syntax, unredacted.
func (k *Key) full() string { return k.format(k.field, nil) }

func (k *Key) format(v reflect.Value, show func(string) string) string {
	if show == nil {
		show = func(s string) string { return s }
	}
	switch x := v.Interface().(type) {
	case string:
		if x == "" {
			return `""`
		}
		return quote(show(x))
	case time.Duration, int64:
		return quote(k.text(v.Int()))
	case int:
		if k.bytes {
			return quote(k.text(v.Int()))
		}
		return strconv.Itoa(x)
	case float64:
		return formatRate(x)
	case []string:
		quoted := make([]string, len(x))
		for i, s := range x {
			quoted[i] = quote(show(s))
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	case []uint32:
		return strings.ReplaceAll(fmt.Sprint(x), " ", ", ")
	case map[string]string:
		var pairs []string
		for _, name := range slices.Sorted(maps.Keys(x)) {
			pairs = append(pairs, quote(name)+" = "+quote(show(x[name])))
		}
		return strings.TrimSpace("{ "+strings.Join(pairs, ", ")) + " }"
	default:
		return fmt.Sprint(x)
	}
}

// quote returns s as a TOML basic string.
func quote(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteString("\\" + string(r))
		case r < ' ' || r == 0x7f:
			fmt.Fprintf(&b, "\\u%04X", r)
		default:
			b.WriteRune(r)
		}
	}
	b.WriteByte('"')
	return b.String()
}

func isVariableName(text string) bool {
	const first, digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZ_", "0123456789"
	return strings.IndexAny(text, first) == 0 && strings.Trim(text, first+digits) == ""
}

// SafeName returns text if it is clearly a file name (it contains a slash), a variable name (it is
// upper case) or a credential. Otherwise it returns a placeholder.
func SafeName(text string) string {
	if IsMisplaced(text) {
		return hidden
	}
	if strings.Contains(text, "/") || isVariableName(text) || strings.HasPrefix(text, Credential) {
		return text
	}
	return hidden
}

// looksLikeAddress reports whether text is a URL or a connection string, whose slashes do not make it a path.
func looksLikeAddress(text string) bool {
	lower := strings.ToLower(text)
	return strings.Contains(text, "://") || strings.Contains(text, "@tcp(") || strings.Contains(lower, "password=")
}

// Credential is the prefix for a file that systemd passes to a service (LoadCredential=).
const Credential = "credential:"

// LooksSecret reports whether a URL path segment could be a token, as in webhook URLs: it is long,
// or fairly long and contains digits or capitals.
func LooksSecret(part string) bool {
	if strings.ContainsAny(part, "{}") {
		return false // a placeholder
	}
	mixed := strings.ContainsAny(part, "0123456789") || strings.ToLower(part) != part
	return len(part) >= 16 || len(part) >= 8 && mixed
}

// SafePath hides the segments of a URL's path that could be tokens.
func SafePath(path string) string {
	parts := strings.Split(path, "/")
	for i, part := range parts {
		if LooksSecret(part) {
			parts[i] = hidden
		}
	}
	return strings.Join(parts, "/")
}

// SafeAddress redacts a comma-separated list of addresses. It removes the user, password, fragment,
// query values and path segments that could be tokens. An address that cannot be parsed is hidden
// entirely.
func SafeAddress(text string) string {
	all := strings.Split(text, ",")
	if slices.ContainsFunc(all, func(s string) bool { return !strings.Contains(s, "://") }) {
		all = []string{text} // one address, perhaps with several hosts
	}
	for i, one := range all {
		all[i] = safeURL(strings.TrimSpace(one))
	}
	return strings.Join(all, ",")
}

func safeURL(text string) string {
	if !strings.Contains(text, "://") { // host:port, which has no secret
		if strings.ContainsAny(text, "@=") { // a login, or keywords like password=x
			return hidden
		}
		return text
	}
	u, err := url.Parse(text)
	if err != nil {
		return hidden
	}
	safe, separator := u.Scheme+"://"+u.Host+SafePath(u.Path), "?"
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		if name, _, _ := strings.Cut(pair, "="); pair != "" {
			safe += separator + name + "=" + hidden
			separator = "&"
		}
	}
	return safe
}
