#!/bin/sh
# Starts systemd with only Coracle's unit, on a temporary overlay of the root file system. Run it in new namespaces.
# $1 is an empty directory, and $2 is the directory to mount at /mnt.
set -eu
mount -t tmpfs none "$1"
cd "$1"
mkdir upper work root
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work none root
cd root
mount --bind "$2" mnt
mount -t proc none proc
mount -o bind,ro proc/sys proc/sys
mount -t sysfs -o ro none sys
mount -t cgroup2 none sys/fs/cgroup
for folder in dev run tmp; do mount -t tmpfs -o mode=755 none $folder; done
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir dev/pts dev/shm
mount -t devpts -o newinstance none dev/pts
ln -s pts/ptmx dev/ptmx

mkdir old
pivot_root . old
umount -l /old
rm -rf /etc/systemd/system /usr/lib/systemd/system /usr/lib/systemd/system-generators /usr/sbin/policy-rc.d
mkdir -p /etc/systemd/system/coracle.service.d
for target in default sysinit basic multi-user; do echo '[Unit]' >/etc/systemd/system/$target.target; done
# Log to a file because there is no journal, and shorten the watchdog timeout to keep the test fast.
printf '%s\n' '[Service]' StandardOutput=append:/mnt/log WatchdogSec=6 LimitCORE=0 >/etc/systemd/system/coracle.service.d/test.conf
exec env -i container=other /usr/lib/systemd/systemd --log-target=null
