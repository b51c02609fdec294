# shellcheck shell=bash
# The host kills the guest under load, which loses its page cache. The acks leave it through a serial port.

has_acked() { grep -q "<$1-40>" /share/acks; }

cut_under_load() { # NAME
	for producer in a b; do
		python3 /opt/ledger.py push "$1-$producer" /dev/ttyS2 "$SOCKET" &
	done
	eventually has_acked "$1-a"
	echo unsynced >"/var/control-$1"
	end_boot 'power cut'
}

check_recovery() { # NAME
	check "the power cut has lost a file that was not synced" test ! -s "/var/control-$1"
	check "weir starts" eventually systemctl is-active weir
	weir drain resume >/dev/null
	check "every acked record arrives ($1)" all_arrive /share/acks
}

boot_1() {
	set_up new.deb
	sync
	cut_under_load delivering
}

boot_2() {
	check_recovery delivering
	weir drain pause >/dev/null # so that only the write-ahead log has the records
	cut_under_load paused
}

boot_3() { check_recovery paused; }
