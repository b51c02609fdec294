# shellcheck shell=bash
# The disk of the data directory stops answering, and comes back.

watchdog_time() { systemctl show --value --property WatchdogTimestampMonotonic weir; }

hang() { # NAME BEGIN END
	start_load "$1"
	$2
	check "the status reports a $1 disk" eventually prints disk_hangs weir status --json
	check "weir is not ready" prints ' 503 ' busybox wget -O - http://127.0.0.1:9185/readyz
	check "it still pings the watchdog" eventually not prints "^$(watchdog_time)\$" watchdog_time
	$3
	stop_load "$1"
	check "every acked record arrives" all_arrive "/run/$1.acks"
	check "the report ends" eventually not prints disk_hangs weir status --json
}

boot_1() {
	set_up new.deb
	stop_weir
	modprobe dm_mod
	dmsetup --noudevsync create data --table "0 $(blockdev --getsz /dev/vdb) linear /dev/vdb 0"
	mount /dev/dm-0 /var/lib/weir
	systemctl start weir
	hang suspended 'dmsetup --noudevsync suspend --nolockfs data' 'dmsetup --noudevsync resume data'
	hang frozen 'fsfreeze --freeze /var/lib/weir' 'fsfreeze --unfreeze /var/lib/weir'
	check "systemd has not restarted weir" prints '^0$' systemctl show --value --property NRestarts weir

	start_load watchdog
	fsfreeze --freeze /var/lib/weir
	check "weir gives up on a disk that stays frozen" eventually prints 'gets no ping' log_of weir
	check "and systemd's watchdog acts" eventually prints '^watchdog$' systemctl show --value --property Result weir
	fsfreeze --unfreeze /var/lib/weir
	check "weir then starts again" eventually systemctl is-active weir
	stop_load watchdog
	check "every acked record arrives" all_arrive /run/watchdog.acks
}
