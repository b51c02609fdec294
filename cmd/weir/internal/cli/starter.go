package cli

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/base/shell"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/pasted"
)

// A starter is the short configuration for a new installation. The defaults of some settings cannot change, because
// existing installations rely on them, so a starter sets the better values.

const starterHead = `# %s
# To list every setting, run: weir config init

[wab]
# Keeps delivered events while there is space, so that weir replay can send them again.
retention = "24h"

[sink]
type = %q

[sink.%[2]s]
`

// sinkStarter is the part of a starter that depends on the sink.
type sinkStarter struct {
	purpose string // the first line of the file
	rest    string // follows the settings that the URL determines
	todo    string // what a delivery needs besides, or ""
	// needsLogin follows todo if the URL has no password.
	needsLogin string
}

const maxURLBytes = 8 << 10

// starter returns a short configuration that delivers JSON events to a URL.
func starter(r command.StarterRequest) (command.Starter, error) {
	d, secretFile, err := translate(r)
	if err != nil {
		return command.Starter{}, err
	}
	s := starterOf(d)
	warnings, err := checkStarter(d, s.implied(d))
	if err != nil {
		return command.Starter{}, err
	}
	return command.Starter{
		Text:   fmt.Sprintf(starterHead, s.purpose, d.Sink) + settingLines(d) + restFor(d, s.rest),
		Advice: s.todo + remarks(d) + warnings + betterCommand(d, r),
		Files:  secretFiles(d, secretFile),
		Sample: sampleFor(d), IsExclusive: d.Sink == "file",
	}, nil
}

// starterOf returns the starter for the sink of d. Its todo includes the login if d has none.
func starterOf(d pasted.Destination) sinkStarter {
	s := sinkStarters[d.Sink]
	if preset := d.Text("preset"); preset != "" {
		s = presetStarter(preset)
	}
	if d.Secret == "" {
		s.todo += s.needsLogin
	}
	return s
}

// implied returns the settings in s.rest that some warnings depend on.
func (s sinkStarter) implied(d pasted.Destination) map[string]string {
	implied := map[string]string{}
	if strings.HasPrefix(s.rest, starterJSON) {
		implied["sink."+d.Sink+".content_type"] = "application/json"
	}
	return implied
}

func translateURL(r command.StarterRequest) (pasted.Destination, error) {
	if err := pasted.CheckPrintable(r.URL, maxURLBytes); err != nil {
		return pasted.Destination{}, err
	}
	return pasted.Translate(r.Sink, r.URL)
}

// translate returns the settings for the URL, and the file for its password, or "".
func translate(r command.StarterRequest) (d pasted.Destination, secretFile string, err error) {
	d, err = translateURL(r)
	if err != nil {
		return d, "", err
	}
	secretFile, err = placeSecret(&d, r)
	return d, secretFile, err
}

func settingLines(d pasted.Destination) string {
	var lines strings.Builder
	for _, s := range d.Settings {
		fmt.Fprintf(&lines, "%s = %#v\n", s.Key, s.Value)
	}
	return lines.String()
}

// withoutOffers removes the commented settings that d has made or that are in made, and any second login.
func withoutOffers(d pasted.Destination, text string, made ...string) string {
	for _, s := range d.Settings {
		made = append(made, s.Key)
	}
	if d.Secret != "" {
		made = append(made, "username", "password_file", "token_file")
	}
	offers := regexp.MustCompile(`(?m)(^# .*\n)*^#(` + strings.Join(made, "|") + `) = .*\n`)
	return offers.ReplaceAllString(text, "")
}

// restFor adapts a sinkStarter.rest to the settings and the schema of d.
func restFor(d pasted.Destination, rest string) string {
	rest = withoutOffers(d, rest)
	if d.Schema == "" {
		return rest
	}
	return strings.NewReplacer(
		`"weir_records"`, strconv.Quote(d.Schema+".weir_records"),
		"TABLE weir_records", `TABLE "`+strings.ReplaceAll(d.Schema, `"`, `""`)+`".weir_records`,
	).Replace(rest)
}

func remarks(d pasted.Destination) string {
	var lines strings.Builder
	for _, text := range d.Notes {
		fmt.Fprintln(&lines, "note:", text)
	}
	for _, text := range d.Warnings {
		fmt.Fprintln(&lines, "warning:", text)
	}
	return lines.String()
}

// betterCommand returns the lines that suggest the sink for a known server, or "". The starter does not choose it,
// because any API may have such a URL.
func betterCommand(d pasted.Destination, r command.StarterRequest) string {
	if d.Resembles == "" {
		return ""
	}
	better, err := pasted.Translate(d.Resembles, r.URL)
	if err == nil {
		_, err = placeSecret(&better, command.StarterRequest{File: "weir.toml"})
	}
	if err == nil {
		_, err = checkStarter(better, nil)
	}
	if err != nil { // the command would remove the configuration, and then fail
		return fmt.Sprintf("hint: if this URL is for %s, it needs --sink %[1]s and another form: %v\n",
			d.Resembles, err)
	}
	line := "weir config init"
	if r.File == "" && better.Secret != "" { // its password needs a file beside the configuration
		line += " weir.toml"
	}
	if r.File != "" {
		line = fmt.Sprintf("rm %s && %s %[1]s", shell.Word(r.File), line)
	}
	address := shell.Word(r.URL)
	if mayHaveSecret(r.URL) {
		address = "THE_SAME_URL"
	}
	return fmt.Sprintf("hint: if this URL is for %s, write the right configuration with:\n  %s --sink %[1]s "+
		"--sink-url %[3]s\n", d.Resembles, line, address)
}

func mayHaveSecret(address string) bool {
	base, query, _ := strings.Cut(address, "?")
	values, err := url.ParseQuery(query)
	for _, harmless := range []string{"db", "org", "bucket", "precision", "database", "query", "region"} {
		values.Del(harmless)
	}
	return err != nil || len(values) > 0 || strings.Contains(address, "@") || setting.SafeAddress(base) != base
}

// checkStarter refuses what a start with the settings of d and those in implied would refuse. It returns the lines
// with which config check would warn about the sink.
func checkStarter(d pasted.Destination, implied map[string]string) (warnings string, err error) {
	values := map[string]string{"sink.type": d.Sink}
	maps.Copy(values, implied)
	for _, s := range d.Settings {
		values["sink."+d.Sink+"."+s.Key] = fmt.Sprint(s.Value)
	}
	if d.Schema != "" {
		values["sink.postgres.table"] = d.Schema + ".weir_records"
	}
	for _, text := range values {
		if err := pasted.CheckPrintable(text, maxURLBytes); err != nil { // it may have been percent-encoded
			return "", err
		}
	}
	cfg, err := config.Load(setting.Source{Flags: values})
	if err != nil {
		flag := regexp.MustCompile(`(?m)^--\S+: `) // the loader names one for each value, but the user has given none
		return "", errors.New(flag.ReplaceAllString(err.Error(), ""))
	}
	var lines strings.Builder
	err = cfg.PrintWarnings(&lines, &cfg.Sink)
	return lines.String(), err
}

func isHTTPURL(url string) bool {
	scheme, _, _ := strings.Cut(strings.ToLower(url), "://")
	return scheme == "http" || scheme == "https"
}
