package cli

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks/httpsink"
)

const webhookHead = `# Verifies webhooks, stores them, and forwards them to an application, as the
# provider would send them. See docs/guides/receive-webhooks.md.
# To list every setting, run: weir config init

[wab]
# Keeps delivered events while there is space, for weir where and weir replay.
retention = "168h"
`

const webhookSource = `
[[source]]
name = %[1]q
type = "http"
[source.http]
listen = "127.0.0.1:%[2]d"
signing_scheme = %[1]q
# The secret that the provider signs with, alone on its line.
signing_secret_file = "%[1]s.secret"
`

const webhookSink = `
[[sink]]
name = %[1]q
type = "http"
%[2]s
[sink.drain]
# Gives each event a queue of its own, so one that fails delays no other.
order_key = "{?event_id}"
# Tries each new event, however many others the application has just refused.
try_on_arrival = true
[sink.http]
# The path of each request is appended to this URL.
%[3]sformat = "request"
# Sends events in parallel and in no order, so a slow one delays no other.
concurrency = 32
# Retries after any refusal, because the provider has its 200 and will not.
status = { "3xx" = "retry", "4xx" = "retry" }
# Signs each attempt anew, with the secret that the application expects.
signing_scheme = %[1]q
signing_secret_file = "app-%[1]s.secret"
# The public host name, if the application checks it.
#headers = { Host = "www.example.com" }
`

const withSocket = `# One sink must also take socket, the source of weir push.
source = [%q, "socket"]`

// firstWebhookPort is the port of the first provider. The others follow it.
const firstWebhookPort = 8001

// webhookStarter returns a configuration with a source and a sink for each provider, and the steps that remain.
func webhookStarter(providers []string, r command.StarterRequest) (command.Starter, error) {
	providers, err := schemesOf(providers)
	if err != nil {
		return command.Starter{}, fmt.Errorf("--webhooks: %w", err)
	}
	if !isHTTPURL(r.URL) {
		return command.Starter{}, errors.New("--sink-url: with --webhooks, the URL must begin with http:// or " +
			"https://; for a table, a topic or a file, see docs/guides/receive-webhooks.md")
	}
	d, secretFile, err := translate(r)
	if err != nil {
		return command.Starter{}, fmt.Errorf("--sink-url: %w", err)
	}
	warnings, err := checkStarter(d, map[string]string{"sink.http.format": httpsink.FormatRequest})
	if err != nil {
		return command.Starter{}, fmt.Errorf("--sink-url: %w", err)
	}
	var sources, sinks, steps strings.Builder
	steps.WriteString("before that, for each provider:\n")
	for i, name := range providers {
		port := firstWebhookPort + i
		selection := fmt.Sprintf("source = [%q]", name)
		if i == len(providers)-1 {
			selection = fmt.Sprintf(withSocket, name)
		}
		fmt.Fprintf(&sources, webhookSource, name, port)
		fmt.Fprintf(&sinks, webhookSink, name, selection, settingLines(d))
		fmt.Fprintf(&steps, "  save its secret in %[1]s.secret and app-%[1]s.secret, and pass its webhooks to "+
			"127.0.0.1:%[2]d\n", name, port)
	}
	return command.Starter{
		Text:         webhookHead + sources.String() + sinks.String(),
		Advice:       steps.String() + remarks(d) + warnings + pathWarning(d.Text("url")),
		Files:        secretFiles(d, secretFile),
		OnlyForwards: true,
	}, nil
}

// pathWarning returns a line about a URL that may be the handler's own, or "". Its path may also be meant as a prefix.
func pathWarning(address string) string {
	u, err := url.Parse(setting.SafeAddress(address))
	if err != nil || strings.Trim(u.Path, "/") == "" {
		return ""
	}
	path := strings.TrimSuffix(u.Path, "/")
	if strings.Contains(address, "@") { // an unencoded password can pass as a path
		path = "/PATH"
	}
	return fmt.Sprintf("warning: weir appends each request's path to the URL, so a webhook for %[1]s is sent to "+
		"%[1]s%[1]s. If the URL is the handler's own, remove its path, or pass the webhooks to weir's path /\n", path)
}

// schemesOf returns the signing schemes that the user has named, each once.
func schemesOf(providers []string) (schemes []string, err error) {
	known := strings.Join(signing.Names(), ", ")
	for _, given := range providers {
		name := strings.ToLower(strings.TrimSpace(given))
		if !slices.Contains(signing.Names(), name) {
			return nil, fmt.Errorf("%q is not one of %s; for other providers, see docs/sources/http.md", given, known)
		}
		if !slices.Contains(schemes, name) {
			schemes = append(schemes, name)
		}
	}
	if len(schemes) == 0 {
		return nil, fmt.Errorf("name at least one of %s", known)
	}
	return schemes, nil
}
