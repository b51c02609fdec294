package fleet

import (
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/certtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// awaitCondition waits for a condition whose text contains text.
func (f *testFleet) awaitCondition(n *launch.Node, name, text string) {
	f.t.Helper()
	launchtest.Until(f.t, name+": "+text, func() bool {
		return slices.ContainsFunc(f.status(n).Conditions, func(c admin.Condition) bool {
			return c.Name == name && strings.Contains(c.String(), text)
		})
	})
}

func (f *testFleet) awaitGoodFleet(hub *launch.Node, edges int) {
	f.t.Helper()
	launchtest.Until(f.t, "a good status", func() bool {
		st := f.status(hub)
		connected, _ := st.Hubs[0].Totals()
		return st.Level == admin.Good && connected == edges
	})
}

// certify writes a certificate that has that many days left, and its key. The CA is "ca", and a name keeps its key.
func (f *testFleet) certify(file, name string, days int) {
	keyOf := func(name string) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", name)) }
	template := x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().AddDate(-1, 0, 0), NotAfter: time.Now().AddDate(0, 0, days),
		IsCA: name == "ca", BasicConstraintsValid: true,
	}
	issuer := &certtest.Certificate{Leaf: &x509.Certificate{Subject: pkix.Name{CommonName: "ca"}}, Key: keyOf("ca")}
	cert := certtest.IssueForKey(f.t, issuer, template, keyOf(name))
	text := cert.PEM
	if name != "ca" {
		text = append(text, cert.KeyPEM...)
	}
	f.must(os.MkdirAll(filepath.Dir(f.at(file)), 0o700))
	f.must(os.WriteFile(f.at(file), text, 0o600))
}

// The edge never has a record.
func TestAHubShowsRefusedEdgesAndExpiringCertificates(t *testing.T) {
	t.Parallel()
	for _, listen := range []string{"listen", "web_listen"} {
		t.Run(listen, func(t *testing.T) {
			const identity = "1/d/identity/identity.pem"
			f := newTestFleet(t)
			f.certify("ca.pem", "ca", 5)
			hub := f.weir(weirtest.Binary(t), fmt.Sprintf("[source.weida]\n%s = ['127.0.0.1:0']\nca_file = %q\n",
				listen, f.at("ca.pem")))
			f.awaitCondition(hub, "certificate_expiring", `"ca" of source.weida.ca_file`)
			f.certify("ca.pem", "ca", 500)
			f.run(hub, "", "reload")
			f.awaitGoodFleet(hub, 0)

			f.certify(identity, "shop-1", -1)
			edge := f.weir(weirtest.Binary(t), launch.EdgeSettings(f.status(hub).Hubs[0].URL))
			f.awaitCondition(edge, "certificate_expiring", "identity.pem) expired")
			f.awaitCondition(hub, "peers_refused", `"shop-1" at 127.0.0.1:`)
			if _, table, _ := strings.Cut(f.run(hub, "", "status"), "REFUSED"); !strings.Contains(table, "has expired") {
				t.Errorf("the status lists %s", table)
			}
			renew := func(days int) {
				f.must(edge.Stop())
				f.certify(identity, "shop-1", days)
				f.must(edge.Start())
			}
			renew(5)
			f.awaitCondition(hub, "certificate_expiring", `of peer "shop-1" expires`)
			renew(100)
			f.awaitGoodFleet(hub, 1)
		})
	}
}

func TestABrokerWarnsOfAnExpiringCertificate(t *testing.T) {
	f := newTestFleet(t)
	f.certify("b/d/identity/identity.pem", "broker", 5)
	broker := f.start(launch.NewBroker(launchtest.Build(t, "cmd/weida"), f.at("b"), "127.0.0.1:0"))
	f.awaitLog(broker, "a certificate expires soon")
}

func TestAHubReportsMachinesThatShareAKey(t *testing.T) {
	f := newTestFleet(t)
	hub := f.weir(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0"))
	var edge *launch.Node
	for _, dir := range []string{"1", "2"} {
		f.certify(dir+"/d/identity/identity.pem", "image", 100)
		edge = f.weir(weirtest.Binary(t), launch.EdgeSettings(f.url(hub))+"keep_alive = '100ms'\n")
	}
	f.awaitCondition(hub, "key_shared", "2 machines share")
	f.must(edge.Stop())
	f.must(os.RemoveAll(f.at("2/d/identity")))
	f.must(edge.Start())
	f.awaitGoodFleet(hub, 2)
}

// This follows docs/operations/runbook.md, "A hub refuses an edge".
func TestRunbookAuthorizesARefusedEdge(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	f := &testFleet{t: t, dir: t.TempDir()}
	hub := f.weir(weirtest.Binary(t), "[source.weida]\nlisten = ['127.0.0.1:0']\n")
	f.weir(weirtest.Binary(t), launch.EdgeSettings(f.url(hub)))
	f.awaitCondition(hub, "peers_refused", "not listed in peers")
	entry := fmt.Sprintf("peers = ['shop-1 %s']\n", f.status(hub).Hubs[0].Refused[0].Key)
	weirtest.WriteFile(t, f.at("0/config.toml"), f.read("0/config.toml")+entry)
	f.run(hub, "", "reload")
	f.awaitGoodFleet(hub, 1)
}

// This follows docs/operations/runbook.md, "A hub does not take records".
func TestRunbookRepairsAHubWithoutAPath(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	f := &testFleet{t: t, dir: t.TempDir()}
	hubAddress, edgeAddress := testaddr.Reserve(t), testaddr.Reserve(t)
	startHub := func(paths string) *launch.Node {
		settings := launch.HubSettings(hubAddress) + "[sink]\ntype = 'file'\npaths = " + paths + "\n" + f.fileSink()
		return f.start(launch.NewWeir(weirtest.Binary(t), f.at("hub"), settings))
	}
	hub := startHub(`["/records"]`)
	edge := f.weir(weirtest.Binary(t), launch.EdgeSettings(f.url(hub))+fmt.Sprintf("[source.otlp]\nlisten = [%q]\n", edgeAddress))
	const logs = `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"refused at first"}}]}]}]}`
	resp, err := http.Post("http://"+edgeAddress+"/v1/logs", "application/json", strings.NewReader(logs))
	f.must(err)
	resp.Body.Close()
	launchtest.Until(t, "the runbook's status line", func() bool {
		out, _ := hub.Run(nil, "status") // a warning may set the exit status
		return strings.Contains(strings.Join(strings.Fields(out), " "), `no sink of the hub takes "/v1/logs"`)
	})

	hub.Close()
	hub = startHub(`["/records", "/v1/logs"]`)
	f.awaitLines(1)
	f.settle(edge, hub)
	if out := f.read("out"); strings.Count(out, "refused at first") != 1 {
		t.Errorf("the hub's file does not have the record once:\n%s", out)
	}
}

func TestAnEdgeReportsOnlyTheRecordsThatWaitForItsHub(t *testing.T) {
	f := newTestFleet(t)
	hub := f.weir(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0"))
	f.must(os.WriteFile(f.at("app.log"), nil, 0o600))
	edge := f.weir(weirtest.Binary(t), fmt.Sprintf("[source.file]\npaths = [%q]\n"+
		"[[sink]]\nname = 'hub'\ntype = 'weida'\nsource = ['socket']\n[sink.weida]\nurl = %q\n"+
		"[[sink]]\ntype = 'file'\nsource = ['file']\n", f.at("app.log"), f.url(hub)))
	f.run(edge, "", "drain", "pause")
	f.run(edge, "first\n", "push")
	f.must(os.WriteFile(f.at("app.log"), []byte(strings.Repeat("a line\n", 5)), 0o600))
	launchtest.Until(t, "the lines", func() bool { return f.status(edge).Sinks[1].Balance.Waiting >= 5 })
	f.run(edge, "second\n", "push")
	launchtest.Until(t, "a report of two records", func() bool {
		_, backlog := f.status(hub).Hubs[0].Totals()
		return backlog == 2
	})
}
