package condition

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/units"
)

// fleet finds the peers that cannot connect, cannot be told apart, or will be refused soon.
func (j *judge) fleet() {
	for _, hub := range j.st.Hubs {
		j.refusedPeers(hub)
		j.sharedKeys(hub)
	}
	j.certificates()
}

func (j *judge) refusedPeers(hub admin.Hub) {
	refused := slices.DeleteFunc(slices.Clone(hub.Refused), func(p admin.RefusedPeer) bool { return p.Revoked })
	if len(refused) == 0 {
		return
	}
	first := refused[0]
	j.add(admin.Condition{
		Name: "peers_refused", Level: admin.Warn, Source: hub.Source,
		Fact: fmt.Sprintf("Source %s refuses connections from %s.", hub.Source, units.Count(len(refused), "peer")),
		Remedy: fmt.Sprintf("%q at %s: %s. Issue or renew its certificate, or add its key to source.weida.peers and run: "+
			"weir reload", cmp.Or(first.Name, first.Key), first.Address, first.Reason),
	})
}

func (j *judge) sharedKeys(hub admin.Hub) {
	if len(hub.SharedKeys) == 0 {
		return
	}
	const shownAddresses = 3
	first := hub.SharedKeys[0]
	addresses := strings.Join(first.Addresses[:min(len(first.Addresses), shownAddresses)], ", ")
	j.add(admin.Condition{
		Name: "key_shared", Level: admin.Warn, Source: hub.Source,
		Fact: fmt.Sprintf("%d machines share the key of %q, including %s.", len(first.Addresses), first.Name, addresses),
		Remedy: "Their records arrive, but under one name. On all but one, remove the directory identity from the " +
			"data directory, restart weir, and authorize the new key. If they share it on purpose, add the word " +
			"shared to the key's entry in source.weida.peers, and run: weir reload",
	})
}

func (j *judge) certificates() {
	all := j.st.ExpiringCertificates
	if len(all) == 0 {
		return
	}
	first := all[0]
	verb := "expires"
	if first.NotAfter.Before(j.Now) {
		verb = "expired"
	}
	date := first.NotAfter.UTC().Format("2006-01-02 at 15:04 UTC")
	c := admin.Condition{
		Name: "certificate_expiring", Level: admin.Warn,
		Fact:   fmt.Sprintf("The certificate %q of %s %s on %s.", first.Subject, first.Where, verb, date),
		Remedy: "Renew it, and run weir reload. If it is an edge's certificate, restart that edge",
	}
	if len(all) > 1 {
		c.Remedy += fmt.Sprintf(". weir status --json lists %d more", len(all)-1)
	}
	j.add(c)
}
