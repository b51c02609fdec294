# shellcheck shell=bash
# The package is upgraded, removed, installed again and purged.
units=(weir.socket weir.service weir@app.service weida-broker.service)

each_unit() { # VERB
	for unit in "${units[@]}"; do
		systemctl "$1" "$unit" || return
	done
}

runs_installed() { # UNIT PROGRAM
	[ "/proc/$(systemctl show --value --property MainPID "$1")/exe" -ef "$2" ]
}

waits_for_network() { prints network-online systemctl show --property After "$1"; }

upgrade() {
	set_up old.deb
	configure_instance app
	configure_broker
	systemctl enable --quiet --now weir@app weida-broker
	weir drain pause >/dev/null
	start_load upgrade
	package --install /share/new.deb
	stop_load upgrade
	weir drain resume >/dev/null
	check "an upgrade restarts weir" runs_installed weir /usr/bin/weir
	check "and the broker" runs_installed weida-broker /usr/bin/weida
	check "every record arrives that either release has acked" all_arrive /run/upgrade.acks
	local old_version
	old_version=$(dpkg-deb --field /share/old.deb Version)
	if dpkg --compare-versions "$old_version" ge '1.7.0~'; then
		check "an upgrade adds no wait for the network" not waits_for_network weir
		return
	fi
	for unit in weir weir@app weida-broker; do
		check "$unit still waits for the network" waits_for_network $unit
	done
	rm /etc/systemd/system/weir.service.d/00-weir-network.conf
}

takes_push() { weir push --socket "$SOCKET" <<<"$1"; }

restart_units() {
	for unit in weir.socket weir.service; do
		check "$unit can be restarted" systemctl restart $unit
		check "weir then takes a push" takes_push "$unit"
		check "both units run" eventually prints $'^active\nactive$' systemctl is-active weir.socket weir.service
	done
	systemctl stop weir.socket
	check "weir keeps running without its socket" systemctl is-active weir.service
	systemctl restart weir.socket weir.service
	rm "$SOCKET"
	check "the status names a socket file that was removed" eventually prints 'systemctl restart weir.socket' weir status
	check "its remedy runs" systemctl restart weir.socket weir.service
	check "and weir takes a push again" takes_push restored
}

reinstall() {
	printf '%s\n' '[source.http]' 'listen = "127.0.0.1:8001"' 'format = "record"' >>/etc/weir/weir.toml
	systemctl stop weir.service
	systemctl enable --quiet --now weir-webhook@8001.socket weir.service
	units+=(weir-webhook@8001.socket)
	package --remove weir
	check "a removal closes a webhook's port" not systemctl is-active weir-webhook@8001.socket
	check "a removal stops every daemon" not pgrep -x 'weir|weida'
	package --install /share/new.deb
	check "the units are enabled after the next installation" each_unit is-enabled
	check "a wait for the network that was deleted does not return" not waits_for_network weir
	check "the units run" each_unit is-active
	check "a unit that was never enabled does not" not systemctl is-active weir-http.socket
}

purge() {
	printf %064d 7 | install -o weir -m 600 /dev/stdin /etc/weir/weir.key
	configure /var/lib/weir 'key_file = "/etc/weir/weir.key"'
	systemctl restart weir
	weir drain pause >/dev/null
	seq -f encrypted%g 100 | weir push 2>/dev/null
	package --purge weir
	check "a purge keeps the user's files" prints $'^app.toml\nbroker.toml\nweir.key$' ls /etc/weir
	check "and no link to a unit" prints '^$' find /etc/systemd/system -name 'wei*'
	package --install /share/new.deb
	check "by default, the socket is private" prints '^weir weir 600$' stat -c '%U %G %a' "$SOCKET"
	configure /var/lib/weir 'key_file = "/etc/weir/weir.key"'
	systemctl restart weir
	weir drain resume >/dev/null
	check "the encrypted backlog arrives after the purge" eventually delivered encrypted 100
}

keep_choices() {
	stop_weir
	package --install /share/new.deb
	check "an upgrade leaves a stopped weir stopped" not systemctl is-active weir.service weir.socket
	systemctl disable --quiet weir
	package --remove weir
	package --install /share/new.deb
	check "a disabled weir stays disabled" not systemctl is-enabled weir.service weir.socket
	check "and stopped" not systemctl is-active weir.service weir.socket
}

follow_removed_release() {
	rm -r /var/lib/weir /etc/weir/{app.toml,broker.toml,weir.key}
	package --purge weir
	check "without the user's files, a purge removes /etc/weir" test ! -e /etc/weir
	package --install /share/old.deb
	package --remove weir
	package --install /share/new.deb
	check "weir runs if the previous release was removed first" systemctl is-active weir
}

boot_1() {
	upgrade
	restart_units
	reinstall
	purge
	keep_choices
	follow_removed_release
}
