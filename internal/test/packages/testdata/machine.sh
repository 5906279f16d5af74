#!/bin/sh
# machine.sh DIR DIST: boots systemd on a throwaway overlay of the root file system, with DIST at /dist.
set -eu
[ $$ = 1 ] || { echo "this must be the first process of new namespaces" >&2; exit 1; }

mount -t tmpfs tmpfs "$1"
cd "$1"
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
cd root
mkdir -p dist
mount --bind -o ro "$2" dist
for dir in dev run tmp; do mount -t tmpfs tmpfs $dir; done
for device in null zero full random urandom tty; do cp -a /dev/$device dev/; done
mkdir dev/pts run/old
mount -t devpts -o newinstance devpts dev/pts
ln -s pts/ptmx dev/ptmx
# The kernel's settings are the real machine's, so systemd may only read them.
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
pivot_root . run/old
umount -l /run/old
cd /

# None of the real machine's services may start.
rm -rf /etc/systemd/system /lib/systemd/system/*.wants /lib/systemd/system-generators /etc/fstab
mkdir -p /etc/systemd/system/service.d
cat >/etc/systemd/system/service.d/test.conf <<END
[Service]
StandardOutput=append:/run/services.log
# The units make a forbidden system call fail, which could go unnoticed. Here it kills.
SystemCallErrorNumber=kill
END
exec env container=test setpriv --bounding-set -sys_time,-sys_module,-sys_boot /lib/systemd/systemd --unit=basic.target
