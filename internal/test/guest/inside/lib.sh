# shellcheck shell=bash
# What the scenarios share.
export SOCKET=/run/weir/weir.sock OUTPUT=/var/lib/weir/delivered.jsonl

end_boot() { # reboot, power cut or done
	echo "end: $1"
	trap - EXIT
	[ "$1" != reboot ] || systemctl reboot
	sleep infinity
}

show_journal() { journalctl --unit 'wei*' --output cat --lines 15 --no-pager | sed 's/^/    /'; }

check() { # NAME COMMAND...
	if "${@:2}" >/run/check.out 2>&1; then
		echo "ok: $1"
		return
	fi
	echo "FAIL: $1"
	tail -n 30 /run/check.out | sed 's/^/    /'
	show_journal
}

not() { ! "$@"; }

# The limit is on the guest's clock, and only ends a wait that has failed.
eventually() { # COMMAND...
	local deadline=$((SECONDS + 100))
	until "$@"; do
		[ $SECONDS -lt $deadline ] || return 1
		sleep 2
	done
}

prints() { # PATTERN COMMAND...: ignores the command's exit status
	local text
	text=$("${@:2}" 2>&1) || true
	echo "$text"
	[[ $text =~ $1 ]]
}

log_of() { # UNIT: prints the log output of its last start
	journalctl --sync
	journalctl --unit "$1" --invocation 0 --output cat --no-pager
}

delivered() { # PREFIX COUNT
	prints "^$2\$" grep -c "\"payload\":\"$1" $OUTPUT
}

configure() { # [DATA_DIR [LINE...]]: the lines continue the section [wab]
	cat /share/socket.toml >/etc/weir/weir.toml
	printf '%s\n' '[sink]' 'type = "file"' '[admin]' 'socket = "/run/weir/admin.sock"' '[wab]' "dir = '${1:-/var/lib/weir}'" "${@:2}" \
		>>/etc/weir/weir.toml
}

drop_in() { # UNIT NAME LINE...
	mkdir -p "/etc/systemd/system/$1.d"
	printf '%s\n' "${@:3}" >"/etc/systemd/system/$1.d/$2.conf"
	systemctl daemon-reload
}

stop_weir() { systemctl stop weir.socket weir.service; }

package() { # ARGUMENT...: runs dpkg, which is silent unless it fails
	dpkg --force-confold "$@" >/run/dpkg.out 2>&1 || { cat /run/dpkg.out && false; }
}

add_application() {
	cp -r /share/weir /share/*.py /opt/
	chmod -R a+rX /opt
	useradd app
	sed s/YOUR-APPLICATION/app/ /share/group.sh | sh -e
	configure /var/lib/weir
}

set_up() { # [PACKAGE]
	package --install "/share/${1:-new.deb}"
	add_application
	systemctl restart weir
}

configure_instance() { # USER [DATA_DIR]
	printf '%s\n' "wab.dir = '${2:-/var/lib/weir-$1}'" "socket.path = '/run/weir-$1/weir.sock'" "admin.listen = ''" \
		"sink.type = 'file'" >"/etc/weir/$1.toml"
}

configure_broker() {
	weida broker config init >/etc/weir/broker.toml
}

start_load() { # NAME [SOCKET]: returns after the first ack
	python3 /opt/ledger.py push "$1" "/run/$1.acks" "${2:-$SOCKET}" &
	load=$!
	eventually test -s "/run/$1.acks"
}

is_larger() { [ "$(stat -c %s "$1")" -gt "$2" ]; }

stop_load() { # NAME: waits for another ack first
	check "pushes are acked again ($1)" eventually is_larger "/run/$1.acks" "$(stat -c %s "/run/$1.acks")"
	kill "$load"
	wait "$load"
}

all_arrive() { # ACKS [OUTPUT [FLAG...]]
	weir drain wait --strict --timeout 2m "${@:3}" && python3 /opt/ledger.py compare "$1" "${2:-$OUTPUT}"
}
