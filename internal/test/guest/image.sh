#!/usr/bin/env bash
# Usage: image.sh DIR
#
# Builds the kernel, the initrd and the root disk of a Debian 13 guest into DIR. They have nothing of weir, so they can
# be kept. At each boot, the guest runs main.sh from the directory that the host shares with it.
set -euo pipefail
umask 022
out=$1
root=$out/root
units=$root/etc/systemd/system

packages=systemd,systemd-sysv,udev,dbus,kmod,linux-image-amd64,zstd,busybox-static,iproute2,procps,e2fsprogs
packages+=,dmsetup,nfs-kernel-server,iptables
INITRD=No mmdebstrap --quiet --variant=minbase --dpkgopt=force-unsafe-io --include="$packages" trixie "$root"

# The client needs a newer Python than Debian has. Compiling its library here saves the guest from doing so.
micromamba create -qy -p "$root/usr/local/python" -c conda-forge python=3.15
ln -s ../python/bin/python3 "$root/usr/local/bin/python3"
chroot "$root" /usr/local/bin/python3 -m compileall -q -j 0 -x site-packages /usr/local/python/lib/python3.15

echo guest >"$root/etc/hostname"
echo '127.0.0.1 localhost guest' >"$root/etc/hosts"
printf '%032d\n' 1 >"$root/etc/machine-id"
: >"$root/etc/resolv.conf"
: >"$root/etc/fstab"

# Each process is slow under emulation, so the guest starts only what the scenarios need.
rm -rf "$units"/{multi-user,timers,remote-fs,getty}.target.wants
for unit in getty-static ldconfig modprobe@ systemd-{logind,udevd,udev-trigger,hwdb-update,sysusers,binfmt} \
	systemd-journal-catalog-update; do
	ln -sf /dev/null "$units/$unit.service"
done
find "$root/usr/lib/systemd/system-generators" ! -type d ! -name '*fstab*' -delete

mkdir "$root/share" "$units/multi-user.target.wants"
ln -s ../scenario.service "$units/multi-user.target.wants/"
cat >"$units/scenario.service" <<'END'
[Service]
ExecStartPre=mount -t 9p -o trans=virtio,msize=512000 share /share
ExecStart=bash /share/main.sh
IgnoreSIGPIPE=no
TimeoutStopSec=2
END

# For the same reason, the kernel is unpacked here, and the initrd only mounts the root.
packed=$(echo "$root"/boot/vmlinuz-*)
zstd_frames=$(LC_ALL=C grep -obUaP '\x28\xb5\x2f\xfd' "$packed" | cut -d : -f 1)
start=${zstd_frames%%$'\n'*}
tail -c "+$((start + 1))" "$packed" | chroot "$root" zstd -dcqq >"$out/kernel" || true # other data follows the frame
[ -s "$out/kernel" ]

chroot "$root" bash -e >"$out/initrd" <<'END'
mkdir -p /tmp/initrd/{dev,root}
cd /tmp/initrd
cp /usr/bin/busybox .
modules=$(modprobe --all --show-depends --set-version "$(ls /lib/modules)" \
	crc32c_generic virtio_pci virtio_blk ext4 9pnet_virtio 9p | awk '$1 == "insmod" && !seen[$2]++ { print $2 }')
{
	echo '#!/busybox sh'
	for module in $modules; do
		name=$(basename "$module" .xz)
		./busybox xzcat "$module" >"$name"
		echo "/busybox insmod /$name"
	done
	echo '/busybox mount -t devtmpfs dev /dev'
	echo '/busybox mount -t ext4 /dev/vda /root'
	echo 'exec /busybox switch_root /root /sbin/init'
} >init
chmod +x init
find . | ./busybox cpio -o -H newc
END

mkfs.ext4 -qF -E lazy_itable_init=0 -d "$root" "$out/root.img" 3G >/dev/null
rm -rf --one-file-system "$root"
